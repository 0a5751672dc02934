import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { kubeProxy } from '../../../src/agent/seats/installed/kube-proxy.ts'
import { sha256Of } from '../../../src/base/digest.ts'
import { localHost } from '../../../src/base/exec/local.ts'
import { compareMachine, expectedFiles } from '../../../src/control-plane/checks/settings/compare-machine.ts'
import { settingsOutcome } from '../../../src/control-plane/checks/settings/finding.ts'
import { installedProxyFindings } from '../../../src/control-plane/checks/settings/kube-proxy.ts'
import { machineFindings } from '../../../src/control-plane/checks/settings/machines.ts'
import { readMachineState } from '../../../src/control-plane/checks/settings/read-machine.ts'
import { statusOf } from '../../../src/control-plane/checks/verdict.ts'
import { changeOf, editManifest } from '../../../src/control-plane/kubeadm/manifests/edit-manifest.ts'
import { flagsOf, mainContainer, parsePod } from '../../../src/kube/kubeadm/static-pod.ts'
import { fieldDifferences } from '../../../src/kube/settings/compare.ts'
import { groupOf } from '../../../src/spec/master-groups.ts'
import { digestOf, fingerprintOf } from '../../../src/spec/settings/of-group.ts'
import { declarationWith } from '../../core/healing/declared.ts'
import { pristine } from '../kubeadm/seen.ts'

test.each([
  ['1m', '1m0s', true],
  ['90s', '1m30s', true],
  ['5s', 5e9, true],
  ['1024Mi', '1Gi', true],
  [false, undefined, true],
  [0, 110, true],
  ['0s', '2m0s', true],
  [{ a: true }, { a: true, b: false }, true],
  [[{ a: '1m' }], [{ a: '1m0s', b: 0 }], true],
  ['3s', '1s', false],
  [90, 110, false],
  [false, true, false],
  [true, undefined, false],
  ['0.0.0.0:10249', '', false],
  [{ a: { b: 1 } }, { a: null }, false],
  [['a'], ['a', 'b'], false],
])('a component that got %j and shows %j has the setting: %s', (declared, found, isSame) => {
  expect(fieldDifferences({ field: declared }, { field: found })).toHaveLength(isSame ? 0 : 1)
})

describe('a master', () => {
  const { cluster } = declarationWith('abc')
  const tokens = '/etc/kubernetes/extra/tokens'
  const arg = (name: string, value: string) => ({ name, value })
  const record = {
    texts: {},
    settings: {
      apiServer: {
        extraArgs: [
          arg('event-ttl', '2h'),
          arg('token-auth-file', tokens),
          arg('cors-allowed-origins', '//a$'),
          arg('enable-admission-plugins', 'PodNodeSelector'),
          arg('feature-gates', 'B=true'),
        ],
        extraEnvs: [arg('PASSWORD', 'se$ret')],
        extraVolumes: [{ name: 'extra', hostPath: '/srv/extra/', mountPath: '/extra', readOnly: true }],
      },
      etcd: { extraArgs: [arg('max-txn-ops', '256')] },
      featureGates: { A: false },
      oidc: { issuerUrl: 'https://id.example.com', clientId: 'kubernetes' },
      auditPolicy: { rules: [{ level: 'None' }] },
      kubeletExtraArgs: [arg('v', '3')],
      sysctls: { 'net.a': '1024  65000', 'net.b': '81,80,82', 'net.c': '0x10' },
      files: [
        { path: tokens, content: 'secret' },
        { path: '/etc/template', content: 'NAME' },
      ],
      bootScripts: [{ name: 'fill', script: 'sed -i s/NAME/a/ /etc/template' }],
    },
  }

  /** As the agent leaves it. */
  function configured() {
    const state = {
      digests: expectedFiles(record, cluster),
      sysctls: new Map(Object.entries({ 'net.a': '1024\t65000\n', 'net.b': '80-82\n', 'net.c': '16\n' })),
      texts: new Map(),
      processes: [{ program: 'kubelet', flags: [arg('v', '2'), arg('v', '3')] }],
    }
    for (const [program, base] of Object.entries(pristine)) {
      const change = changeOf(base, program, record, { kubernetesVersion: '1.37.3' })
      const { text } = editManifest({ present: base, base }, program, change)
      state.texts.set(`/etc/kubernetes/manifests/${program}.yaml`, text)
      for (const { path, content } of change.files) state.texts.set(path, content)
      const flags = flagsOf(mainContainer(parsePod(text.replaceAll('$$', '$')), program))
      state.processes.push({ program, flags })
    }
    return state
  }
  const editing = (file: string, from: string | RegExp, to: string) => (state) => {
    const path = `/etc/kubernetes/${file}`
    expect(state.texts.get(path)).toMatch(from)
    state.texts.set(path, state.texts.get(path).replace(from, to))
  }
  const apiserver = 'manifests/kube-apiserver.yaml'

  test.each([
    ['nothing else', () => {}],
    ['another flag', editing(apiserver, '--allow-privileged=true', '--v=4')],
    [
      'a further etcd flag',
      editing('manifests/etcd.yaml', '--max-txn-ops=256', '$&\n        - --log-level=warn'),
    ],
    ['a pod that runs its own etcd', (state) => state.processes.unshift({ program: 'etcd', flags: [] })],
    ['a file that a boot script completed', (state) => state.digests.set('/etc/template', 'other')],
    ['a stopped scheduler', (state) => state.texts.delete('/etc/kubernetes/manifests/kube-scheduler.yaml')],
  ])('has its settings with %s', (_, change) => {
    const state = configured()

    change(state)

    expect(compareMachine(record, cluster, state)).toEqual({ differs: [], unknown: [] })
  })

  test.each([
    ['--event-ttl is 1h instead of 2h', editing(apiserver, 'ttl=2h', 'ttl=1h')],
    ['--enable-admission-plugins', editing(apiserver, ',PodNodeSelector', '')],
    ['kube-scheduler, --feature-gates', editing('manifests/kube-scheduler.yaml', 'A=false', 'A=true')],
    ['etcd, --max-txn-ops is not set', editing('manifests/etcd.yaml', '--max-txn-ops', '--other')],
    ['$PASSWORD differs', editing(apiserver, 'se$$ret', 'other')],
    ['volume extra', editing(apiserver, '/srv/extra/', '/srv/other')],
    ['audit-policy.json was changed', editing('holdfast-settings/audit-policy.json', 'None', 'Request')],
    [
      'authentication.json was changed',
      editing('holdfast-settings/authentication.json', '"kubernetes"', '"x"'),
    ],
    [`${tokens} is missing`, (state) => state.digests.delete(tokens)],
    ['sysctl net.c is 1 instead', (state) => state.sysctls.set('net.c', '1\n')],
    ['running kubelet, --v is 4', (state) => state.processes[0].flags.push(arg('v', '4'))],
    [
      'running etcd, --max-txn-ops',
      (state) => state.processes.find(({ program }) => program === 'etcd').flags.pop(),
    ],
  ])('is reported with "%s"', (expected, change) => {
    const state = configured()

    change(state)

    expect(compareMachine(record, cluster, state).differs).toEqual([expect.stringContaining(expected)])
  })
})

test('files, sysctls and the flags of processes are read from a real host', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'settings-'))
  const [file, program] = [join(folder, "it's a file"), join(folder, 'kube-controller-manager')]
  writeFileSync(file, 'secret')
  writeFileSync(program, readFileSync('/bin/sh'), { mode: 0o755 })
  const ended = join(folder, 'ended')
  const script = 'for n in $(seq 600); do [ ! -e "$0" ] || exit 0; sleep 0.1; done'
  const running = localHost().run([program, '-c', script, ended, '--name=a b'])

  const state = await readMachineState(localHost(), {
    files: [file, join(folder, 'missing')],
    sysctls: ['kernel.ostype', 'no.such'],
  }).finally(() => mkdirSync(ended))

  await running
  expect(state.digests).toEqual(new Map([[file, sha256Of('secret')]]))
  expect(state.sysctls).toEqual(new Map([['kernel.ostype', 'Linux\n']]))
  expect(state.processes).toContainEqual({
    program: 'kube-controller-manager',
    flags: expect.arrayContaining([{ name: 'name', value: 'a b' }]),
  })
})

describe('the settings check on a worker', () => {
  const declaration = declarationWith('abc', { kubelet: { maxPods: 90 } })
  const group = groupOf(declaration.cluster, 'node')
  const host = async () => localHost()

  test.each([
    ['that has them', {}, { maxPods: 90 }, 'passed'],
    ['whose kubelet has another value', {}, { maxPods: 110 }, 'failed'],
    ['whose kubelet does not respond', {}, undefined, 'not-checked'],
    ['that awaits a rolling update', { fingerprint: undefined }, { maxPods: 110 }, 'warning'],
    ['that is booting', { obstacle: 'it is not ready' }, { maxPods: 110 }, 'not-checked'],
    ['that is gone', { host: () => Promise.reject(new Error('gone')) }, { maxPods: 110 }, 'not-checked'],
  ])('%s', async (_, more, config, expected) => {
    const kubeletConfig = async () => config ?? Promise.reject(new Error('no response'))
    const reader = { declaration, kubeletConfig, remedies: { pending: '', differs: '' } }
    const machine = { name: 'd', group, fingerprint: fingerprintOf(declaration, group), host, ...more }

    expect(statusOf(settingsOutcome(await machineFindings(reader, [machine])))).toBe(expected)
  })
})

describe('kube-proxy', () => {
  const fields = { nftables: { minSyncPeriod: '3s' } }
  const nowMs = Date.parse('2030-01-01T00:10:00Z')
  const facts = { cluster: declarationWith('a').cluster, endpoint: { address: 'api', port: 1 }, machine: {} }
  const installed = (kind: string, declared: object = fields, labels = {}) => {
    const manifest = kubeProxy(facts, declared).find((one) => one.kind === kind)
    return { ...manifest, metadata: { labels: { 'holdfast.dev/installed': 'kubeProxy', ...labels } } }
  }
  const pod = (isCurrent: boolean, { isReady = true, restartCount = 0, minute = '09' } = {}) => ({
    metadata: {
      creationTimestamp: `2030-01-01T00:${minute}:00Z`,
      annotations: isCurrent ? { 'holdfast.dev/settings': digestOf(fields) } : {},
    },
    status: {
      conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False' }],
      containerStatuses: [{ restartCount }],
    },
  })
  const mine = { 'app.kubernetes.io/managed-by': 'me' }
  const edited = (spec: object) => ({
    daemonSet: { ...installed('DaemonSet'), spec: { ...installed('DaemonSet').spec, ...spec } },
  })
  const down = pod(true, { isReady: false, minute: '00' })

  test.each([
    ['has them everywhere', {}, undefined],
    ['has them, and a node is down', { pods: [pod(true), down] }, undefined],
    ['is not installed yet', { daemonSet: undefined }, 'starting'],
    ['has not restarted yet', { pods: [pod(false)] }, 'starting'],
    ['is being rolled out', { pods: [pod(true), pod(true, { isReady: false }), pod(false)] }, 'rolling'],
    ['crashes with them', { pods: [pod(true, { isReady: false, restartCount: 1 }), pod(false)] }, 'differs'],
    ['waits for a node that is down', { pods: [pod(true), down, pod(false)] }, 'differs'],
    ['lacks them in its ConfigMap', { configMap: installed('ConfigMap', {}) }, 'differs'],
    ['has the previous template', { daemonSet: installed('DaemonSet', {}) }, 'differs'],
    ["has a user's ConfigMap", { configMap: installed('ConfigMap', {}, mine) }, 'differs for good'],
    ["has a user's ConfigMap with them", { configMap: installed('ConfigMap', fields, mine) }, undefined],
    ["is a user's DaemonSet", { daemonSet: installed('DaemonSet', {}, mine) }, 'unknown'],
    ['mounts another ConfigMap', edited({ template: {} }), 'differs for good'],
    [
      'never restarts',
      { ...edited({ updateStrategy: { type: 'OnDelete' } }), pods: [pod(false)] },
      'differs for good',
    ],
  ])('%s', (_, changes, expected) => {
    const objects = {
      configMap: installed('ConfigMap'),
      daemonSet: installed('DaemonSet'),
      pods: [pod(true)],
    }

    const [finding] = installedProxyFindings(fields, { ...objects, ...changes }, nowMs)

    expect(finding?.isFinal ? `${finding.state} for good` : finding?.state).toBe(expected)
  })
})
