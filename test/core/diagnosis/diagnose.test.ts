import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { diagnose } from '../../../src/core/diagnosis/diagnose.ts'
import { describeDiagnosis } from '../../../src/core/diagnosis/text.ts'
import {
  crashing,
  down,
  file,
  healthy,
  named,
  pod,
  recorded,
  recordings,
  setting,
  withoutLeader,
} from './hosts.ts'

/** Each file is the output of `host diagnose -o json`. */
test.each(recordings)('%s', (name) => {
  const { facts, causes, nextBoot, isApiUp } = recorded(name)

  const found = diagnose(facts)

  expect([named(found.causes), named(found.nextBoot), found.isApiUp]).toEqual([
    named(causes),
    named(nextBoot),
    isApiUp,
  ])
})

const later = (time: string, days: number): string =>
  new Date(Date.parse(time) + days * 86_400_000).toISOString()

function skewed(host, days: number): void {
  Object.assign(host, { clock: later(host.clock, days), clockSkewSeconds: days * 86_400 })
  down(host, 'apiserver')
}

const manualMount = { mountPoint: '/var/lib/etcd', type: 'ext4', source: '/dev/vdb', isBind: false }

/** What the test hosts cannot produce, or only slowly. */
const ofOneMaster: [string, (host) => unknown, string[], string[]?][] = [
  ['nothing', () => {}, []],
  [
    'a clock that is ahead is not mistaken for expired certificates',
    (host) => skewed(host, 400),
    ['clock a'],
  ],
  ['a clock that is behind', (host) => skewed(host, -30), ['clock a']],
  [
    'a clock before the CA, with no other to compare with',
    (host) => {
      skewed(host, -30)
      host.clockSkewSeconds = 0
    },
    ['clock a'],
  ],
  [
    "a wrong clock on the user's computer",
    (host) => Object.assign(host, { clockSkewSeconds: 3_600, hasTimeService: true }),
    [],
  ],
  [
    'SELinux',
    (host) => {
      host.enforcesSelinux = true
      down(host, 'etcd', { crash: 'failed to open database: permission denied' })
    },
    ['selinux a'],
  ],
  [
    'a disk that was mounted by hand',
    (host) => Object.assign(host.etcd, { manualMount }),
    [],
    ['disk-not-in-fstab a'],
  ],
  [
    'a volume that the agent mounts at each boot',
    (host) => Object.assign(host, { isMachine: true, etcd: { ...host.etcd, manualMount } }),
    [],
  ],
  ['SELinux that denies nothing', (host) => Object.assign(host, { enforcesSelinux: true }), []],
  [
    'a full disk is not mistaken for damage',
    (host) => {
      host.disks[0].freeBytes = 0
      down(host, 'etcd', { crash: 'failed to open WAL: no space left on device' })
    },
    ['disk-full a'],
  ],
  ['an empty cluster', (host) => Object.assign(host.etcd, { emptySign: 'Forbidden' }), ['cluster-empty a']],
  [
    'a loopback interface that is down',
    (host) =>
      Object.assign(host, {
        downDevices: [
          { device: 'lo', addresses: ['127.0.0.1'] },
          { device: 'docker0', addresses: ['172.17.0.1'] },
        ],
      }),
    ['interface-down a'],
  ],
  [
    'a start that is queued',
    (host) => crashing(host, { state: 'stopped', waitsFor: ['slow.service'] }),
    ['kubelet-unit a'],
  ],
  [
    'a firewall that blocks all other machines',
    (host) =>
      host.blocks.push({ port: 6443, isLocal: false, isCertain: true, rule: 'drop', opening: ['nft'] }),
    ['endpoint-blocked a'],
  ],
  ['no free inodes', (host) => Object.assign(host.disks[0], { freeInodes: 0 }), ['disk-full a']],
  ['a read-only disk', (host) => Object.assign(host.disks[0], { isReadOnly: true }), ['disk-read-only a']],
  ['swap that a reboot turns off', (host) => host.swap.active.push('/swap.img'), []],
  ['swap in a unit', (host) => host.swap.units.push('dev-zram0.swap'), [], ['swap a']],
  [
    'swap that the kubelet tolerates',
    (host) => {
      host.swap.inFstab.push({ line: 2, source: '/swap.img' })
      host.kubelet.failSwapOn = false
    },
    [],
  ],
  [
    'cgroup drivers that differ',
    (host) => {
      Object.assign(host.runtime, { cgroupDriver: 'systemd', tellsDriver: false })
      down(host, 'etcd')
    },
    ['cgroup-driver a'],
  ],
  [
    'cgroup drivers that the kubelet asks for',
    (host) => Object.assign(host.runtime, { cgroupDriver: 'systemd' }),
    [],
  ],
  [
    "Docker's old socket",
    (host) => {
      Object.assign(host.runtime, { name: 'cri-docker', state: 'missing', socket: '/run/dockershim.sock' })
      crashing(host)
    },
    ['runtime-socket a'],
  ],
  [
    'a kubelet binary that does not run',
    (host) => {
      crashing(host)
      Object.assign(file(host, 'bin/kubelet'), { version: undefined, error: 'Exec format error' })
    },
    ['kubelet-binary a'],
  ],
  [
    'a missing sandbox image',
    (host) => {
      host.runtime.images = ['registry.k8s.io/pause:3.9']
      down(host, 'scheduler', { startError: 'CreatePodSandboxError: failed to get sandbox image' })
    },
    ['image-missing a'],
  ],
  [
    'an apiserver with its own error, although the kubelet is stopped too',
    (host) => {
      crashing(host, { state: 'stopped' })
      down(host, 'apiserver', { crash: 'enable-admission-plugins plugin "Nope" is unknown' })
    },
    ['kubelet-stopped a', 'bad-flag a'],
  ],
  [
    'etcd without data',
    (host) => {
      Object.assign(host.etcd, { hasDatabase: false, hasLog: false })
      down(host, 'etcd')
    },
    ['etcd-data-missing a'],
  ],
  [
    'external etcd',
    (host) => {
      host.etcd = undefined
      down(host, 'apiserver', { crash: 'error creating storage factory: context deadline exceeded' })
    },
    ['external-etcd a'],
  ],
  [
    'a VIP that nothing holds',
    (host) => Object.assign(host.endpoint, { addresses: ['10.9.9.9'], error: 'no route to host' }),
    ['endpoint-down a'],
  ],
  [
    'a load balancer that is stopped',
    (host) => {
      Object.assign(host.endpoint, { port: 8443, error: 'refused' })
      host.otherUnits = [{ name: 'haproxy', state: 'crashing', startsAtBoot: true }]
    },
    ['balancer-stopped a'],
  ],
  [
    'a load balancer without backends',
    (host) => {
      Object.assign(host.endpoint, { port: 8443, error: 'Unable to connect to the server: EOF' })
      host.listeners.push({ port: 8443, program: 'haproxy' })
    },
    ['balancer-backends a'],
  ],
  [
    'an address that has changed without a restart',
    (host) => {
      host.addresses = ['127.0.0.1', '10.9.9.9']
      host.endpoint.error = 'no route to host'
    },
    ['address-changed a'],
  ],
  [
    'an address that etcd advertises, but that NAT provides',
    (host) => Object.assign(host.etcd, { address: '203.0.113.5' }),
    [],
  ],
  [
    'etcd on the wildcard address',
    (host) => {
      host.etcd.address = '0.0.0.0'
      setting(host, 'etcd', '--listen-client-urls', { value: 'https://0.0.0.0:2379' })
    },
    [],
  ],
  [
    'an address that is gone, and that only etcd listens on',
    (host) => Object.assign(host, { addresses: ['127.0.0.1', '10.9.9.9'] }),
    [],
    ['address-changed a'],
  ],
  [
    'a scheduler that was not restarted after a renewal',
    (host) =>
      pod(host, 'scheduler').errors.push('error retrieving resource lock kube-system/x: Unauthorized'),
    ['certificates-not-loaded a'],
  ],
  [
    'a new host name, under which the kubelet starts etcd again',
    (host) => {
      host.hostname = host.kubelet.nodeName = 'renamed'
      host.kubelet.errors.push('"renamed" is forbidden: User "system:node:host-a" cannot get resource')
      pod(host, 'etcd').crash = 'listen tcp 10.0.0.1:2380: bind: address already in use'
    },
    ['hostname-changed a'],
  ],
  [
    'a kubelet that fails for a new reason',
    (host) => crashing(host, { crash: 'something new' }),
    ['crash a'],
  ],
  ['etcd that fails for a new reason', (host) => down(host, 'etcd', { crash: 'something new' }), ['crash a']],
  ['etcd that fails without a word', (host) => down(host, 'etcd'), ['unknown a']],
  [
    'a key that is gone while its apiserver runs',
    (host) => Object.assign(file(host, 'pki/apiserver.key'), { type: 'missing', keyIds: undefined }),
    [],
    ['file-missing a'],
  ],
  [
    'data that was deleted under a running etcd',
    (host) => Object.assign(file(host, 'etcd/member'), { type: 'missing' }),
    [],
    ['etcd-data-missing a'],
  ],
  [
    'a probe that anonymous clients fail',
    (host) => setting(host, 'kube-apiserver', '--anonymous-auth', { value: 'false' }),
    ['bad-probe a'],
  ],
]

test.each(ofOneMaster)('one master with %s', (_, change, causes, nextBoot = []) => {
  const facts = healthy()
  change(facts.hosts[0])

  const found = diagnose(facts)

  expect([named(found.causes), named(found.nextBoot)]).toEqual([causes, nextBoot])
})

describe('three masters', () => {
  const cutOff = (host, ...names: string[]): void => {
    for (const member of host.etcd.members)
      if (names.includes(member.name.slice(-1))) member.error = 'Connection refused'
  }

  test('quorum that is lost through other causes is only their consequence', () => {
    const facts = healthy(3)
    const [a, b, c] = facts.hosts
    withoutLeader(a)
    cutOff(a, 'b', 'c')
    for (const host of [b, c]) down(host, 'etcd')
    b.etcd.unmounted = '/var/lib/etcd'
    crashing(c, { state: 'stopped' })

    const found = diagnose(facts)

    expect(named(found.causes)).toEqual(['disk-unmounted b', 'kubelet-stopped c'])
    expect(found.consequences).toContain('etcd on host-a is not ready (RAFT NO LEADER)')
    expect(found.etcdData.map(({ state }) => state)).toEqual(['present', 'unknown', 'present'])
  })

  test.each([
    [['b', 'c'], ['quorum-lost a']],
    [['c'], ['master-down a']],
  ])('without %j', (gone, causes) => {
    const facts = healthy(3)
    facts.hosts.length = 3 - gone.length
    for (const host of facts.hosts) cutOff(host, ...gone)
    if (gone.length > 1) withoutLeader(facts.hosts[0])

    expect(named(diagnose(facts).causes)).toEqual(causes)
  })

  test('lost quorum is named while the kubelet waits to start etcd again', () => {
    const facts = healthy(3)
    const gone = facts.hosts.splice(1)
    facts.absent = gone.map(({ name, etcd }) => ({
      name,
      address: etcd.address,
      reason: 'it cannot be reached over SSH',
    }))
    down(facts.hosts[0], 'etcd')

    expect(named(diagnose(facts).causes)).toEqual(['quorum-lost a'])
  })

  test('without quorum, an apiserver that forbids everything neither works nor adds a cause', () => {
    const facts = healthy(3)
    const [a, b] = facts.hosts.splice(0, 2)
    facts.hosts = [a, b]
    for (const host of facts.hosts) {
      cutOff(host, 'b', 'c')
      host.endpoint.error = 'Error from server (Forbidden)'
    }
    pod(a, 'etcd').unready = 'RAFT NO LEADER'
    pod(a, 'apiserver').unready = undefined
    down(b, 'etcd')
    crashing(b, { state: 'stopped' })

    const { causes, chain } = diagnose(facts)

    expect(named(causes)).toEqual(['kubelet-stopped b', 'master-down a'])
    expect(chain.find(({ link }) => link === 'kube-apiserver')).toMatchObject({ state: 'unknown' })
  })

  test('a master that only SSH cannot reach is not called down', () => {
    const facts = healthy(3)
    facts.hosts.length = 1

    expect(diagnose(facts).causes).toEqual([])
  })

  test('members that all run without a leader, for no visible reason, are not passed over', () => {
    const facts = healthy(3)
    for (const host of facts.hosts) withoutLeader(host)

    const found = diagnose(facts)

    expect(named(found.causes)).toEqual(['unknown a', 'unknown b', 'unknown c'])
    expect(describeDiagnosis(found, facts).join('\n')).toContain(
      'The kubelet on host-b works: its health check passes.',
    )
  })
})

describe('a fix', () => {
  /** Runs its edits on a real file, whose name a shell would split and expand. */
  function edited(text: string, change: (host, file: string) => unknown): string {
    const scratch = mkdtempSync(join(tmpdir(), 'hf-fix-'))
    onTestFinished(() => rmSync(scratch, { recursive: true }))
    const [facts, file] = [healthy(), join(scratch, "it's $(exit 1) here")]
    writeFileSync(file, text)
    change(facts.hosts[0], file)
    const commands = diagnose(facts)
      .causes.flatMap(({ fix }) => fix.commands)
      .filter((one) => /^sudo (cp|sed) /.test(one))
    execFileSync('sh', ['-ec', commands.map((one) => one.slice('sudo '.length)).join('\n')])
    const first = commands.length > 2 ? '.~1~' : ''
    expect(readFileSync(`${file}.before-fix${first}`, 'utf8')).toBe(text)
    return readFileSync(file, 'utf8')
  }

  test('removes a kubelet flag, and leaves one that begins with its name', () => {
    const text = 'ARGS="--container-runtime-endpoint=unix:///a --container-runtime=remote --plugin cni"\n'

    const result = edited(text, (host, path) => {
      for (const key of ['--container-runtime', '--plugin'])
        setting(host, 'kubelet', key, { file: path, value: 'x' })
      crashing(host, { refusals: ['unknown flag: --container-runtime', 'unknown flag: --plugin'] })
    })

    expect(result.replaceAll(/ +/g, ' ')).toBe('ARGS="--container-runtime-endpoint=unix:///a "\n')
  })

  test.each(['a: 1\n', 'failCgroupV1: true\na: 1\n', 'a: 1\nfailCgroupV1: true\n'])(
    'sets a field once in %j',
    (text) => {
      const result = edited(text, (host, configFile) =>
        crashing(host, { configFile, refusals: ['not on cgroup v1'] }),
      )

      expect(result).toBe('a: 1\nfailCgroupV1: false\n')
    },
  )

  test.each([
    '--encyption-provider-config',
    '--autorization-mode',
    '--anonymus-aut',
    '--service-cluster-ip-range',
  ])('never removes %s, which may protect the API', (key) => {
    const facts = healthy()
    setting(facts.hosts[0], 'kube-apiserver', key, { value: 'x' })
    down(facts.hosts[0], 'apiserver', { crash: `unknown flag: ${key}` })

    expect(diagnose(facts).causes).toMatchObject([{ id: 'bad-flag', fix: { commands: [] } }])
  })

  test.each([
    ['is gone', { hasDatabase: false, hasLog: false }, 'etcd-data-missing'],
    [
      'may be the stale or the current copy',
      { unmounted: '/var/lib/etcd', isMountDeclared: true, isNew: false },
      'disk-unmounted',
    ],
    [
      'has been beneath the mount point since `kubeadm init`',
      { unmounted: '/var/lib/etcd', isMountDeclared: true, isNew: true, isEmpty: false },
      'disk-unmounted',
    ],
  ])("never starts the kubelet while etcd's data %s", (_, data, id) => {
    const facts = healthy()
    const [host] = facts.hosts
    Object.assign(host.etcd, data)
    down(host, 'etcd')
    crashing(host, { state: 'stopped' })

    const { causes } = diagnose(facts)

    expect(named(causes)).toEqual([`${id} a`, 'kubelet-stopped a'])
    expect(causes.flatMap(({ fix }) => fix.commands).join()).not.toContain('systemctl')
  })

  test('that covers several causes is printed once', () => {
    const facts = healthy(3)
    for (const host of facts.hosts) for (const one of host.certificates) one.validTo = later(host.clock, -1)

    const found = diagnose(facts)

    expect(new Set(found.causes.map(({ id }) => id)).size).toBe(3)
    expect(
      describeDiagnosis(found, facts)
        .join('\n')
        .match(/holdfast certs renew/g),
    ).toHaveLength(1)
  })

  test('stops an empty master, and not the others, which have the data', () => {
    const facts = healthy(3)
    facts.hosts[0].etcd.emptySign = 'Forbidden'

    const [{ host, fix }] = diagnose(facts).causes

    expect([host, fix.commands[0]]).toEqual(['host-a', 'sudo systemctl stop kubelet'])
  })

  test.each([
    ['no route to host', [], 1],
    ['no route to host', [{ name: 'host-d', address: '10.9.9.4', reason: 'Permission denied' }], 0],
    ['connection refused', [], 0],
  ])('gives a VIP to only one master, and only if it is free (%s, %j)', (error, absent, commands) => {
    const facts = { ...healthy(3), absent }
    for (const host of facts.hosts) {
      host.otherUnits = [{ name: 'keepalived', state: 'running', startsAtBoot: true }]
      Object.assign(host.endpoint, { addresses: ['10.9.9.9'], error })
    }

    expect(diagnose(facts).causes.flatMap(({ fix }) => fix.commands)).toHaveLength(commands)
  })
})

describe('the printed diagnosis', () => {
  const printed = (facts): string => describeDiagnosis(diagnose(facts), facts).join('\n')

  test('puts a manual apiserver fix before a command that waits for the API', () => {
    const { facts } = recorded('a-bad-apiserver-flag.json')
    const [host] = facts.hosts

    Object.assign(pod(host, 'etcd'), { isRunning: false, unready: undefined })
    pod(host, 'etcd').crash = 'failed to open database: invalid database'

    expect(printed(facts)).toMatch(/because kube-apiserver.*sudo sed.*Also, etcd's data.*holdfast recover/s)
  })

  test('starts the runtime before a renewal that waits for the API', () => {
    const { facts } = recorded('expired-certificates.json')
    Object.assign(facts.hosts[0].runtime, { state: 'stopped', isMasked: true })

    expect(printed(facts)).toMatch(/systemctl unmask containerd.*holdfast certs renew/s)
  })

  test('names a host once, although a recovery has stopped two of its components', () => {
    const facts = healthy()
    const [host] = facts.hosts
    const stopped = ['kube-controller-manager', 'kube-scheduler']
    host.pods = host.pods.filter(({ name }) => !stopped.includes(name))
    host.settings = host.settings.filter(({ consumer }) => !stopped.includes(consumer))
    host.copies = stopped.map((name) => ({ name, file: `/etc/kubernetes/holdfast-recovery/${name}.yaml` }))

    expect(printed(facts)).toContain('a recovery has stopped the control plane on host-a')
    expect(printed(facts)).not.toContain('The same goes')
  })

  test('explains a component that may be starting by its new manifest, not by an old boot', () => {
    const facts = healthy()
    facts.hosts[0].uptimeSeconds = 660
    down(facts.hosts[0], 'scheduler', { ageSeconds: 16, crash: '', errors: [] })

    expect(printed(facts)).toContain('It may still be starting: its manifest changed 16 seconds ago.')
  })
})
