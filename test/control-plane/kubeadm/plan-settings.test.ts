import { expect, test } from 'vitest'
import { kubeProxySubject } from '../../../src/control-plane/checks/settings/finding.ts'
import { settingsFor } from '../../../src/control-plane/kubeadm/host/agent-settings.ts'
import { isSameSettings } from '../../../src/control-plane/kubeadm/host/settings.ts'
import { controlPlaneDigest } from '../../../src/control-plane/kubeadm/observe/recorded-settings.ts'
import { mayRestoreSettings, planSettings } from '../../../src/control-plane/kubeadm/plan/settings.ts'
import {
  machineProblems,
  manifestProblems,
  unfinishedProblems,
  whyNoOtherApiserver,
  whyNotRestart,
} from '../../../src/control-plane/kubeadm/preflight/settings.ts'
import type { ConvertStep } from '../../../src/core/plan/convert.ts'
import { clusterWithDefaults } from '../../../src/spec/defaults.ts'
import { groupOf } from '../../../src/spec/master-groups.ts'
import { fingerprintOf } from '../../../src/spec/settings/of-group.ts'
import type { ClusterSettings, GroupSettings } from '../../../src/spec/settings/types.ts'
import type { Role } from '../../../src/spec/types.ts'
import { master, podWith, pristine, type Shape, said, seenWith } from './seen.ts'

const hosts = [...'abcd'].map(
  (name) => ({ name, address: name, role: name === 'd' ? 'node' : 'master' }) as const,
)
const clusterWith = (settings: ClusterSettings) =>
  clusterWithDefaults({
    apiVersion: 'holdfast.dev/v1',
    kind: 'Cluster',
    metadata: { name: 'shop' },
    spec: { cloud: 'hosts', hosts, ...settings },
  })

function fingerprint(settings: ClusterSettings, role: Role = 'master') {
  const cluster = clusterWith(settings)
  return fingerprintOf({ cluster }, groupOf(cluster, role))
}

const step = (action: ConvertStep['action'], node: string): ConvertStep[] => [
  { action, nodes: [node], where: node, reason: '', votersAfter: 3 },
]

function plan(settings: ClusterSettings, shape: Shape = {}, steps: object = {}, drift?): ConvertStep[] {
  const configMaps = { 'cluster-info': {}, 'kube-proxy': { 'config.conf': '' } }
  const observed = seenWith({ nodes: { b: master, c: master }, configMaps, ...shape })
  const given = { upgrade: [], others: [], ...steps }
  const { beforeUpgrade, last } = planSettings(
    given,
    { cluster: clusterWith(settings) },
    observed,
    observed.facts,
    drift,
  )
  return [...beforeUpgrade, ...given.upgrade, ...given.others, ...last]
}

const lines = (steps: ConvertStep[]) => steps.map(({ action, nodes }) => `${action} ${nodes}`.trim())
const flags = { apiServer: { extraArgs: [{ name: 'event-ttl', value: '2h' }] } }
const applied = { fingerprint: fingerprint(flags), files: ['holdfast-edits.json'] }
const done = {
  facts: { a: applied, b: applied, c: applied },
  recorded: { controlPlane: { digest: controlPlaneDigest(applied.fingerprint) ?? '', edits: {} } },
}

test('a cluster without settings, or with the declared ones, gets no step', () => {
  expect(plan({})).toEqual([])
  expect(plan(flags, done)).toEqual([])
})

test('masters come first and one at a time, and the plan names the fields', () => {
  const steps = plan({ ...flags, kubelet: { maxPods: 9 }, kubeProxy: { oomScoreAdj: 0 } })

  expect(lines(steps)).toEqual([
    ...['configure-host a', 'configure-host b', 'configure-host c', 'record-settings'],
    ...['configure-host d', 'configure-kube-proxy'],
  ])
  expect(steps[0]).toMatchObject({ reason: expect.stringMatching(/apiServer.*kubelet/), votersMeanwhile: 2 })
  expect(steps[4]?.reason).not.toContain('apiServer')
})

test('a revert changes only the hosts that got the settings, or are still getting them', () => {
  const facts = { a: applied, b: { isConfiguring: true } }

  expect(lines(plan({}, { facts }))).toEqual(['configure-host a', 'configure-host b'])
})

test('a master that gets the manifests of one with former settings loses them too', () => {
  const joining = plan({}, { facts: { a: applied } }, { others: step('start-masters', 'c') })
  const interrupted = plan({}, { facts: { c: { files: ['holdfast-edits-inherited.json'] } } })

  expect(lines(joining)).toEqual(['start-masters c', 'configure-host a', 'configure-host c'])
  expect(lines(interrupted)).toEqual(['configure-host c'])
})

test('a flag leaves kubeadm-config before an upgrade reads it', () => {
  const steps = plan({}, done, { upgrade: step('upgrade-node', 'a') })

  expect(lines(steps).slice(-3)).toEqual(['configure-host c', 'record-settings', 'upgrade-node a'])
})

test('a master restarts only if the others have a quorum, or if there are none', () => {
  const { nodes } = seenWith({ nodes: { b: master, c: { ...master, memberError: 'it is silent' } } })

  expect(whyNotRestart(nodes, 'a')).toBeDefined()
  expect(whyNotRestart(nodes, 'c')).toBeUndefined()
  expect(whyNotRestart(seenWith().nodes, 'a')).toBeUndefined()
})

test('a master restarts only if another apiserver is ready, or if there is none', async () => {
  const { nodes } = seenWith({ nodes: { b: master, c: master } })
  const only =
    (ready: string) =>
    async ({ name }: { name: string }) => {
      if (name !== ready) throw new Error('not ready')
    }

  expect(await whyNoOtherApiserver(nodes, 'a', only('a'))).toBeDefined()
  expect(await whyNoOtherApiserver(nodes, 'a', only('c'))).toBeUndefined()
  expect(await whyNoOtherApiserver(seenWith().nodes, 'a', only('a'))).toBeUndefined()
})

test("masters' agents learn of new settings for their backups, and workers' agents never do", () => {
  const told = (settings: ClusterSettings, role: Role) =>
    settingsFor(
      { cluster: clusterWith(settings), agentSha256: '', backupKey: undefined, destination: undefined },
      { name: 'a', internalIp: '', role },
      new Map(),
    )

  expect(isSameSettings(told(flags, 'master'), told({}, 'master'))).toBe(false)
  expect(told(flags, 'node')).toEqual(told({}, 'node'))
})

test('a master that lacks a manifest while its settings change is refused, and one that joins is not', () => {
  const half = { ...master, manifests: ['etcd'] }
  const busy = { isConfiguring: true }
  const { nodes, facts } = seenWith({ nodes: { b: half, c: half }, facts: { a: busy, b: busy, d: busy } })

  expect(unfinishedProblems(nodes, facts).map(({ path }) => path)).toEqual(['nodes.b'])
})

const registries = { registries: [{ name: 'docker.io' }] }
const dump = (path: string) => `[plugins."io.containerd.grpc.v1.cri".registry]\n  config_path = "${path}"\n`

test.each<[GroupSettings, Record<string, string>, string[]]>([
  [registries, { dump: dump('/etc/containerd/certs.d') }, []],
  [registries, { dump: dump('') }, ['registries']],
  [registries, { dump: dump(''), own: '[grpc]' }, []],
  [
    { httpProxy: { url: 'http://p' } },
    { kubelet: '--container-runtime-endpoint=unix:///run/crio/crio.sock' },
    ['httpProxy'],
  ],
  [{ trustedCas: ['x'] }, { containerd: 'inactive' }, ['trustedCas']],
  [{ kubelet: { maxPods: 9 } }, { kubelet: '--config-dir\n/etc/mine' }, ['kubelet']],
  [{ kubelet: { maxPods: 9 } }, { kubelet: '--config-dir=/etc/holdfast/settings/kubelet.conf.d' }, []],
])('%j on a host with %j is refused at %j', (settings, answers, fields) => {
  const problems = machineProblems(
    'a',
    settings,
    new Map(Object.entries({ containerd: 'active', ...answers })),
  )

  expect(problems.map(({ path }) => path)).toEqual(fields.map((field) => `cluster.spec.${field}`))
})

test('what the manifests or kubeadm could not combine is refused', () => {
  const oidc = { oidc: { issuerUrl: 'https://id', clientId: 'k' } }
  const volume = (name: string) => ({
    apiServer: { extraVolumes: [{ name, hostPath: '/mine', mountPath: '/etc/ssl/certs' }] },
  })
  const forEtcd = {
    etcd: { extraArgs: [{ name: 'client-crl-file', value: '/crl' }] },
    files: [{ path: '/crl', content: '' }],
  }

  expect(manifestProblems('a', { ...oidc, ...volume('ca-certs') }, pristine)).toEqual([])
  expect(said(manifestProblems('a', oidc, podWith('kube-apiserver', { 'oidc-client-id': 'k' })))).toContain(
    '--oidc-client-id',
  )
  expect(said(manifestProblems('a', volume('mine'), pristine))).toContain('ca-certs')
  expect(said(manifestProblems('a', forEtcd, pristine))).toContain('/crl')
})

test('settings are applied again where they have been lost', () => {
  const drift = new Map([
    ['b', '--event-ttl is not set'],
    [kubeProxySubject, 'its ConfigMap differs'],
  ])

  expect(lines(plan(flags, done, {}, drift))).toEqual(['configure-host b', 'configure-kube-proxy'])
})

test.each([
  ['the cluster is healthy', {}, [], true],
  ['a worker is down', { d: { unreachable: 'no route' } }, [], true],
  ['a master is down', { b: { ...master, unreachable: 'no route' } }, [], false],
  ['a component is stopped', { b: { ...master, stopped: ['kube-scheduler'] } }, [], false],
  ['a master rejoins', {}, step('add-members', 'b'), false],
])('whether lost settings are restored if %s', (_, nodes, others, expected) => {
  expect(mayRestoreSettings(seenWith({ nodes }), others)).toBe(expected)
})
