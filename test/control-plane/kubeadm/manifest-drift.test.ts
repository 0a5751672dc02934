import { describe, expect, test } from 'vitest'
import {
  type ComparedMaster,
  driftProblems,
  hostSpecificProblems,
} from '../../../src/control-plane/kubeadm/preflight/manifest-drift.ts'
import type { Component } from '../../../src/kube/kubeadm/static-pod.ts'
import { configurationWith, manifest, said, seenWith } from './seen.ts'

const compare = (component: Component, live: string, rendered: string, more: Partial<ComparedMaster> = {}) =>
  said(
    driftProblems({
      name: 'a',
      address: '10.0.0.1',
      manifests: [{ component, live, rendered }],
      configuration: configurationWith(),
      isUpgraded: false,
      ...more,
    }),
  )

type Edit = [from: string | RegExp, to: string]

function edited(component: Component, ...edits: Edit[]): string {
  return edits.reduce((text, [from, to]) => {
    expect(text).toMatch(from)
    return text.replace(from, to)
  }, manifest(component))
}

const drift = (component: Component, edits: Edit[], more?: Partial<ComparedMaster>) =>
  compare(component, edited(component, ...edits), manifest(component), more)

const flag = (text: string): Edit => ['    image:', `    - ${text}\n    image:`]
const inContainer = (text: string): Edit => ['    image:', `    ${text}\n    image:`]
const inPod = (text: string): Edit => ['  hostNetwork:', `  ${text}\n  hostNetwork:`]
const volume = (path: string, source = `hostPath: {path: ${path}}`, name = 'mine'): Edit[] => [
  ['    volumeMounts:', `    volumeMounts:\n    - {name: ${name}, mountPath: ${path}}`],
  ['  volumes:', `  volumes:\n  - {name: ${name}, ${source}}`],
]
const limits: Edit = ['    resources:', '    resources:\n      limits: {memory: 1Gi}']

describe('is a warning, with the place for the setting', () => {
  test.each<[string, Component, Edit[], RegExp]>([
    ['a flag', 'kube-apiserver', [flag('--audit-log-path=-')], /has --audit-log-path=-.*apiServer.extraArgs/],
    ['a flag in args', 'kube-scheduler', [inContainer('args: [--v, "4"]')], /has --v=4.*scheduler.extraArgs/],
    [
      'another value',
      'kube-controller-manager',
      [['address=127.0.0.1', 'address=0.0.0.0']],
      /0.0.0.0 instead of --bind-address=127.0.0.1.*controllerManager.extraArgs/,
    ],
    [
      'a repeated flag',
      'kube-apiserver',
      [flag('--service-account-issuer=x')],
      /local --service-account-issuer=x instead/,
    ],
    [
      'a removed flag',
      'kube-apiserver',
      [['    - --allow-privileged=true\n', '']],
      /is missing --allow-privileged=true.*Add/,
    ],
    ['an etcd flag', 'etcd', [flag('--quota-backend-bytes=8')], /etcd.local.extraArgs/],
    [
      'the etcd data directory',
      'etcd',
      [['path: /var/lib/etcd', 'path: /data']],
      /from \/data.*etcd.local.dataDir/,
    ],
    ['a variable', 'etcd', [inContainer('env: [{name: GOGC, value: "5"}]')], /GOGC.*etcd.local.extraEnvs/],
    ['a volume', 'kube-scheduler', volume('/etc/x'), /volume \/etc\/x.*scheduler.extraVolumes/],
    ['a registry', 'kube-apiserver', [['registry.k8s.io', 'mirror.test']], /mirror.test.*`imageRepository`/],
    ['another etcd minor version', 'etcd', [['3.7.0-0', '3.5.21-0']], /etcd.local.imageTag/],
  ])('%s', (_, component, edits, expected) => {
    expect(drift(component, edits)).toMatch(new RegExp(`^warning nodes.a: \\S+/${component}.yaml on a`))
    expect(drift(component, edits)).toMatch(expected)
  })
})

describe('is a warning, and kubeadm-config is not the remedy', () => {
  test.each<[string, Component, Edit[], RegExp]>([
    ['resources', 'kube-apiserver', [limits], /`resources`/],
    ['a probe', 'kube-scheduler', [['path: /livez', 'path: /healthz']], /`livenessProbe`/],
    ['names of hosts', 'kube-apiserver', [inPod('hostAliases: [{ip: 10.0.0.9}]')], /`hostAliases`/],
    ['a sidecar', 'kube-apiserver', [inPod('- {name: kms, image: kms}')], /`container kms`/],
    ['a volume of etcd', 'etcd', volume('/backups'), /\/backups/],
    ['a volume without a host path', 'kube-apiserver', volume('/x', 'emptyDir: {}'), /not from the host/],
    ['a build of its own', 'kube-scheduler', [[':v1.37.3', ':v1.37.3-mine']], /v1.37.3-mine/],
    ["the master's address", 'etcd', [['127.0.0.1:2381', '10.0.0.1:2381']], /--listen-metrics-urls/],
    ['the rest of a recovery', 'etcd', [flag('--force-new-cluster')], /--force-new-cluster=true/],
  ])('%s', (_, component, edits, expected) => {
    expect(drift(component, edits)).toMatch(expected)
    expect(drift(component, edits)).toMatch(/^warning.*repeat the edit/)
    expect(drift(component, edits)).not.toContain('kubectl')
  })
})

describe('is accepted', () => {
  test.each<[string, Component, Edit[]]>([
    [
      'flags in another order',
      'kube-scheduler',
      [
        ['    - --leader-elect=true\n', ''],
        ['    - kube-scheduler\n', '$&    - --leader-elect\n'],
      ],
    ],
    [
      'comments and annotations',
      'kube-scheduler',
      [['metadata:', '# Mine\nmetadata:\n  annotations: {restarted: today}']],
    ],
    [
      'a member that joined',
      'etcd',
      [[/--initial-cluster=.*/, '$&,b=https://10.0.0.2:2380'], flag('--initial-cluster-state=existing')],
    ],
    ['another patch of etcd', 'etcd', [['3.7.0-0', '3.7.4-0']]],
    ['certificates that the host had then', 'kube-apiserver', volume('/etc/pki/ca-trust')],
    ['a longer timeout of kubeadm init', 'etcd', [['failureThreshold: 24', 'failureThreshold: 60']]],
    [
      "a probe's address, which follows --bind-address",
      'kube-scheduler',
      [['        host: 127.0.0.1\n', '']],
    ],
  ])('%s', (_, component, edits) => {
    expect(drift(component, edits)).toBe('')
  })

  test('a volume with another name and type', () => {
    const live = edited(
      'kube-scheduler',
      ...volume('/etc/x', 'hostPath: {path: /etc/x/, type: Directory}', 'x'),
    )

    expect(compare('kube-scheduler', live, edited('kube-scheduler', ...volume('/etc/x')))).toBe('')
  })

  test('the manifest of an older kubeadm, but its image only before an upgrade', () => {
    const component = 'kube-controller-manager'
    const older = manifest(component, '1.34.3')

    expect(compare(component, older, manifest(component), { isUpgraded: true })).toBe('')
    expect(compare(component, older, manifest(component))).toMatch(/image \S+:v1.34.3/)
  })
})

test('a pinned etcd image must be the same', () => {
  const configuration = configurationWith({ etcd: { local: { imageTag: '3.7.0-0' } } })

  expect(drift('etcd', [['3.7.0-0', '3.7.4-0']], { configuration })).toMatch(/^warning/)
})

test('an upgrade is refused only if it would drop the key for Secrets', () => {
  const upgrade = (text: string) => drift('kube-apiserver', [flag(text)], { isUpgraded: true })

  expect(upgrade('--audit-log-path=-')).toMatch(/^warning/)
  expect(upgrade('--encryption-provider-config=/etc/kubernetes/pki/e')).toMatch(/^error/)
})

test('an upgrade warns only about a proxy that it does not keep', () => {
  const proxy = inContainer('env: [{name: https_proxy, value: "proxy:3128"}]')

  expect(drift('kube-scheduler', [proxy], { isUpgraded: true })).toBe('')
  expect(drift('kube-apiserver', [proxy], { isUpgraded: true })).toContain('https_proxy')
})

test('values of variables are never shown', () => {
  const proxy = (password: string) =>
    edited('kube-apiserver', inContainer(`env: [{name: HTTPS_PROXY, value: "me:${password}@proxy"}]`))

  for (const rendered of [proxy('hunter3'), manifest('kube-apiserver')]) {
    expect(compare('kube-apiserver', proxy('hunter2'), rendered)).toContain('HTTPS_PROXY')
    expect(compare('kube-apiserver', proxy('hunter2'), rendered)).not.toContain('hunter')
  }
})

test.each<[string, string, boolean]>([
  ['listen-client-urls', 'https://127.0.0.1:2379,https://10.0.0.1:2379', true],
  ['listen-peer-urls', 'https://a:2380', true],
  ['advertise-client-urls', 'https://192.0.2.1:2379', true],
  ['name', 'first', true],
  ['initial-cluster', 'a=https://a:2380', true],
  ['force-new-cluster', 'true', true],
  ['listen-metrics-urls', 'http://0.0.0.0:2381', false],
  ['listen-metrics-urls', 'http://127.0.0.1:2381', false],
  ['initial-cluster-state', 'existing', false],
  ['distributed-tracing-address', '10.0.0.1:4317', false],
])('--%s=%s in kubeadm-config suits only one master: %s', (name, value, isRefused) => {
  const configuration = configurationWith({ etcd: { local: { extraArgs: [{ name, value }] } } })

  expect(hostSpecificProblems(seenWith({ configuration }))).toHaveLength(isRefused ? 1 : 0)
})
