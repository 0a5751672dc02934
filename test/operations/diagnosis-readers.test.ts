import { expect, test } from 'vitest'
import { localHost } from '../../src/base/exec/local.ts'
import { runProbes } from '../../src/base/exec/probes.ts'
import { diagnose } from '../../src/core/diagnosis/diagnose.ts'
import { describeDiagnosis } from '../../src/core/diagnosis/text.ts'
import { emptySignIn, endpointIn } from '../../src/operations/diagnosis/read-cluster.ts'
import { readHost } from '../../src/operations/diagnosis/read-host.ts'
import { commandOf, filesOfUnit } from '../../src/operations/diagnosis/units.ts'
import { mutationsOf } from '../mutations.ts'
import { hostWith, masterOutputs } from './probed-host.ts'

test('probes run side by side, and their outputs do not mix', async () => {
  const large = (letter: string) => `head -c 200000 /dev/zero | tr '\\0' ${letter}`

  const answers = await runProbes(localHost(), {
    a: large('a'),
    b: large('b'),
    skipped: false,
    fails: 'echo no >&2; exit 3',
    killed: 'kill -9 $$',
  })

  expect(Object.fromEntries(answers)).toEqual({
    a: { ok: true, text: 'a'.repeat(200_000) },
    b: { ok: true, text: 'b'.repeat(200_000) },
    fails: { ok: false, text: 'no' },
  })
})

test('a probe that is cut short has no answer, whatever it has printed', async () => {
  const limits = { probeSeconds: 5, totalMs: 20_000, maxBytes: 30_000 }
  const probes = {
    late: "printf 'a\\n0'; sleep 60",
    endless: 'yes 0',
    fits: 'head -c 29000 /dev/zero',
    broken: 'if',
  }

  const answers = await runProbes(localHost(), probes, limits)

  expect([...answers].map(([name, { ok }]) => [name, ok])).toEqual([
    ['fits', true],
    ['broken', false],
  ])
})

test("a unit's command is put together as systemd does it", () => {
  const unit = `# /usr/lib/systemd/system/kubelet.service
[Service]
ExecStart=/usr/bin/kubelet
# /etc/systemd/system/kubelet.service.d/10-kubeadm.conf
Environment="A=--a=1 --b=2" "B=--overridden"
EnvironmentFile=-/etc/default/kubelet
ExecStart=
# ExecStart=/old --gone
ExecStart=/usr/bin/kubelet $A \\
  $B --ip=\${IP} $UNSET`
  const files = new Map([['/etc/default/kubelet', '# B=--a\nB="--c=3 \\\n  --d"\nIP=10.0.0.1\r\n']])

  expect(commandOf(unit, files)).toEqual([
    '/usr/bin/kubelet',
    '--a=1',
    '--b=2',
    '--c=3',
    '--d',
    '--ip=10.0.0.1',
  ])
  expect(filesOfUnit(unit).map(([path]) => path)).toEqual([
    '/usr/lib/systemd/system/kubelet.service',
    '/etc/systemd/system/kubelet.service.d/10-kubeadm.conf',
  ])
})

test('the facts hold no secret and no control character', async () => {
  const facts = await readHost(hostWith(masterOutputs()), { secrets: ['open-sesame'] })

  expect(facts.pods[0].crash).toMatch(/^cannot use \[removed\] or \[removed\] +\[2J/)
  expect(JSON.stringify(facts)).not.toMatch(/hunter2|sesame|\\u001b/)
})

test('garbage in a log, manifest or unit never crashes the diagnosis', async () => {
  const outputs = masterOutputs()
  let count = 0

  for (const [name, text] of Object.entries(outputs).filter(
    ([name]) => name !== 'date +%s' && name !== '/sys/fs/cgroup',
  ))
    for (const mutated of mutationsOf(Buffer.from(text), 40)) {
      const host = await readHost(hostWith({ ...outputs, [name]: String(mutated) }))
      const facts = { now: host.clock, hosts: [host], absent: [] }
      expect(describeDiagnosis(diagnose(facts), facts)[0]).toMatch(/^The API is/)
      count += 1
    }

  expect(count).toBeGreaterThan(200)
})

test.each([
  ['the same apiserver, which was ready for another request', '10.0.0.1', true, ''],
  ['the same apiserver, which was ready for none', '10.0.0.1', false, '/readyz fails at etcd'],
  ['another apiserver', '10.0.0.2', true, '/readyz fails at etcd'],
])('the endpoint fails a check at %s', (_, address, ok, error) => {
  const failure = { ok: false, text: '[-]etcd failed: reason withheld' }
  const text = `1 ${btoa(`    server: https://${address}:6443`)} /etc/kubernetes/admin.conf`
  const first = new Map([['certificates', { ok: true, text }]])
  const second = new Map([
    ['endpoint', failure],
    ['apiserver', ok ? { ok, text: 'ok' } : failure],
  ])

  expect(endpointIn(first, second, { addresses: ['10.0.0.1'], port: 6443 })?.error).toBe(error)
})

test.each([
  ['revoked, if the kubelet may read', true, [undefined, true]],
  ['in an empty cluster, if the kubelet may not', false, ['Forbidden', undefined]],
])('a forbidden admin.conf is %s', (_, ok, expected) => {
  const text = `1 ${btoa('    server: https://10.0.0.1:6443')} /etc/kubernetes/admin.conf`
  const first = new Map([['certificates', { ok: true, text }]])
  const second = new Map([
    ['apiserver', { ok: true, text: 'ok' }],
    ['ownConfig', { ok, text: 'Error from server (Forbidden): configmaps "kubeadm-config" is forbidden' }],
  ])

  const { isRevoked } = endpointIn(first, second, { addresses: [], port: 6443 })

  expect([emptySignIn(second), isRevoked]).toEqual(expected)
})

test.each([
  ['etcd.service', false],
  ['cri-containerd-0f.scope', true],
])('a master without an etcd manifest, whose etcd runs in %s, needs one: %s', async (unit, needsOne) => {
  const { '/etc/kubernetes/manifests/etcd.yaml': _etcd, ...outputs } = masterOutputs()

  const host = await readHost(
    hostWith({
      ...outputs,
      'find -L': 'kubelet.conf\npki/apiserver.crt\npki/etcd/server.crt',
      'ss -Hltnp': 'LISTEN 0 4096 127.0.0.1:2379 0.0.0.0:* users:(("etcd",pid=7,fd=3))',
      'ps -e': `7 S ${unit} 1 etcd`,
    }),
  )

  expect([host.role, host.etcd !== undefined]).toEqual(['master', needsOne])
})

test.each(['plugins."io.containerd.grpc.v1.cri".containerd', "plugins.'io.containerd.cri.v1.images'"])(
  'discard_unpacked_layers in [%s] is found in whichever file containerd imports',
  async (table) => {
    const { settings } = await readHost(
      hostWith({
        'systemctl cat containerd': 'ExecStart=/usr/bin/containerd',
        'config dump': `[${table}]\n  discard_unpacked_layers = true`,
        ...masterOutputs(),
      }),
    )

    expect(settings.find(({ key }) => key.endsWith('.discard_unpacked_layers'))?.value).toBe('true')
  },
)
