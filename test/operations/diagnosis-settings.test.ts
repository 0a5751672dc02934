import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { localHost } from '../../src/base/exec/local.ts'
import { runProbes } from '../../src/base/exec/probes.ts'
import { editFix } from '../../src/core/diagnosis/edits.ts'
import { bytesField, numberField } from '../../src/kube/etcd/protobuf.ts'
import { podEntries, tomlEntries, unitEntries, yamlEntries } from '../../src/operations/diagnosis/entries.ts'
import { diskProbes, swapIn } from '../../src/operations/diagnosis/read-disks.ts'
import { examineFiles } from '../../src/operations/diagnosis/read-files.ts'
import { blocksIn } from '../../src/operations/diagnosis/read-firewall.ts'
import { historyProbes, readStored } from '../../src/operations/diagnosis/read-history.ts'
import { criErrorIn } from '../../src/operations/diagnosis/read-services.ts'
import { withoutSecrets } from '../../src/operations/diagnosis/settings.ts'
import { propertiesIn, unitIn } from '../../src/operations/diagnosis/units.ts'
import { redactor } from '../../src/operations/support/redact.ts'

function scratch(): string {
  const folder = mkdtempSync(join(tmpdir(), 'hf-settings-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return folder
}

const samples = {
  'a manifest': [
    podEntries,
    `kind: Pod
spec:
  containers:
  - command:
    - etcd
    - --name=a
    - "--name-prefix=b"
    - --urls=https://[::1]:1,https://10.0.0.1:2
    image: 'etcd:3.6.0' # pinned
    name: etcd
    livenessProbe:
      httpGet:
        port: 2381
  hostNetwork: true
`,
    {
      command: 'etcd',
      '--name': 'a',
      '--name-prefix': 'b',
      '--urls': 'https://[::1]:1,https://10.0.0.1:2',
      image: 'etcd:3.6.0',
      'livenessProbe.httpGet.port': '2381',
      hostNetwork: 'true',
    },
  ],
  "the kubelet's configuration": [
    yamlEntries,
    'port: 1\nfeatureGates:\n  A: true\n  AB: false\nevictionHard:\n  "memory.available": 1Gi\n',
    {
      port: '1',
      'featureGates.A': 'true',
      'featureGates.AB': 'false',
      'evictionHard.memory.available': '1Gi',
    },
  ],
  "containerd's configuration": [
    tomlEntries,
    `version = 2\n# root = "/old"\nroot = "/a#b" # moved\n[plugins."io.containerd.grpc.v1.cri"]\n  sandbox_image = 'pause:3'\n`,
    { version: '2', root: '/a#b', 'plugins.io.containerd.grpc.v1.cri.sandbox_image': 'pause:3' },
  ],
  'a unit': [
    unitEntries,
    '[Service]\n#User=old\nUser=nobody\nEnvironment="ARGS=--runtime-endpoint=unix:///a --runtime=remote --plugin cni"\n',
    { User: 'nobody', '--runtime-endpoint': 'unix:///a', '--runtime': 'remote', '--plugin': 'cni' },
  ],
}

const valuesIn = (entries) => Object.fromEntries(entries.map(({ key, value }) => [key, value]))

describe.each(Object.entries(samples))('%s', (_, [parse, text, values]) => {
  /** Runs a fix on a real file, whose name a shell would split and expand. */
  function edited(entry, to): string {
    const file = join(scratch(), "it's $(exit 1) here")
    writeFileSync(file, text)
    const { commands } = editFix({ pods: [], runtime: {} } as never, [
      { setting: { consumer: 'endpoint', file, ...entry }, to },
    ])
    execFileSync('sh', ['-ec', commands.map((one) => one.slice('sudo '.length)).join('\n')])
    expect(readFileSync(`${file}.before-fix`, 'utf8')).toBe(text)
    return readFileSync(file, 'utf8')
  }

  test('is listed by key', () => {
    expect(valuesIn(parse(text))).toEqual(values)
  })

  test.each(parse(text))('a fix sets or removes $key, and nothing else', (entry) => {
    const { [entry.key]: _own, ...others } = values

    expect(valuesIn(parse(edited(entry, '/n&w/1')))).toEqual({ ...others, [entry.key]: '/n&w/1' })
    expect(valuesIn(parse(edited(entry, null)))).toEqual(others)
  })

  if (parse === podEntries)
    test('a fix adds a flag once', () => {
      const result = edited({ key: '--new', value: null, syntax: 'item' }, '/a')

      expect(parse(result).filter(({ key }) => key === '--new')).toMatchObject([{ value: '/a' }])
      expect(valuesIn(parse(result))).toMatchObject(values)
    })
})

test.each([
  ['--oidc-client-secret', 'abc', false],
  ['--unknown', 'hunter2', false],
  ['env.DB_PASSWORD.value', '123456', false],
  ['--servers', 'https://user:hunter2@a:1', false],
  ['containers.backup.env.DB_PASS.value', 'abc', false],
  ['containers.backup.command.2', 'mc alias set a b', false],
  ['env.AWS_SECRET_ACCESS_KEY.value', '/abc', false],
  ['livenessProbe.httpGet.httpHeaders.X-Auth.value', 'abc', false],
  ['--token-auth-file', '/etc/tokens.csv', true],
  ['--plugins', 'Good,Nope', true],
])('%s=%s is in the facts: %s', (key, value, isShown) => {
  const setting = { consumer: 'etcd', file: '/a', key, value } as const

  expect(withoutSecrets(setting, 'plugin "Nope" is unknown, secret abc', redactor([])).value).toBe(
    isShown ? value : undefined,
  )
})

test('files are examined as the kind that names them, and keys stay where they are', async () => {
  const at = (name: string): string => join(folder, name)
  const folder = scratch()
  execFileSync('openssl', ['genpkey', '-algorithm', 'ed25519', '-out', at('key')])
  writeFileSync(at('junk.yaml'), Buffer.from('kind: A\nb: \xff\n', 'latin1'))
  writeFileSync(
    at('keys.yaml'),
    'kind: EncryptionConfiguration\nresources:\n- providers:\n  - aescbc: {keys: [{name: k1, secret: hunter2}]}\n',
  )
  writeFileSync(at('meta.db'), Buffer.alloc(8_192))
  writeFileSync(at('runc'), `touch ${at('ran')}`)
  chmodSync(at('runc'), 0o755)
  mkdirSync(at('folder'))
  symlinkSync(at('gone'), at('link'))
  const kinds = {
    key: 'key',
    'junk.yaml': 'document',
    'keys.yaml': 'document',
    'meta.db': 'database',
    runc: 'binary',
    'link/file': 'file',
    'key/file': 'file',
    'folder/file': 'file',
    ran: 'file',
  }
  const examine = (wanted) =>
    examineFiles(
      localHost(),
      wanted.map(([name, kind]) => ({ path: at(name), kind })),
      0,
    )

  const found = await examine(Object.entries(kinds))
  const [ran, asDocument] = await examine([['ran'], ['key', 'document']])

  expect(found).toMatchObject([
    { keys: [{ type: 'public' }] },
    { error: 'line 2 has bytes that are not text' },
    { encryptionKeys: ['aescbc:k1'] },
    { error: 'invalid database' },
    { error: 'it is not a program' },
    { type: 'missing', obstacle: at('link') },
    { type: 'missing', obstacle: at('key') },
    { type: 'missing', obstacle: undefined },
    { type: 'missing' },
  ])
  expect([ran.type, asDocument.text.trim(), found[2].text.includes('hunter2')]).toEqual([
    'missing',
    '',
    false,
  ])
})

test.each([
  'username: {claim: email}',
  'username: # none',
  'username:\r',
  'secret: >-\n  hunter2',
  "secret: 'a hunter2'",
  'a: [{secret: hunter2}]',
])('masking %j leaves YAML', async (line) => {
  const path = join(scratch(), 'a.yaml')
  writeFileSync(path, `kind: A\n${line}\n`)

  const [{ error, declares, text }] = await examineFiles(localHost(), [{ path, kind: 'document' }], 0)

  expect([error, declares, text.includes('hunter2')]).toEqual([undefined, 'A', false])
})

test("the manifest that was last ready is found among stale pages of etcd's database", async () => {
  const text = (field: number, value: string) => bytesField(field, Buffer.from(value))
  const message = (field: number, ...parts: Buffer[]) => bytesField(field, Buffer.concat(parts))
  function stored(revision: number, flag: string, ready: string, ...more: Buffer[]): Buffer {
    const spec = message(
      2,
      message(2, text(1, 'etcd'), text(2, 'etcd:3'), text(3, 'etcd'), text(3, flag)),
      numberField(11, 1),
      ...more,
    )
    const status = message(3, message(2, text(1, 'Ready'), text(2, ready), message(4, numberField(1, 900))))
    const value = message(
      5,
      Buffer.from('k8s\0'),
      message(1, text(1, 'v1')),
      message(2, message(1, text(1, 'etcd-a')), spec, status),
    )
    const key = text(1, '/registry/pods/kube-system/etcd-a')
    return Buffer.concat([
      key,
      numberField(2, 10),
      numberField(3, revision),
      numberField(4, 1),
      value,
      Buffer.alloc(100),
    ])
  }
  async function servedIn(...records: Buffer[]) {
    const source = { database: join(scratch(), 'db'), node: 'a' }
    writeFileSync(source.database, Buffer.concat([...records, Buffer.from('k8s:enc:aescbc:v1:key1:\xff')]))
    return readStored(localHost(), source, await runProbes(localHost(), historyProbes(source)), 1_000)
  }

  const { served, encryptionKeys } = await servedIn(
    stored(266, '--good=1', 'True'),
    stored(900, '--bad=1', 'False'),
    stored(20, '--old=1', 'True'),
  )
  const withMore = await servedIn(stored(20, '--old=1', 'True', text(29, 'gvisor')))

  expect(served).toMatchObject([{ component: 'etcd', ageSeconds: 100, isComplete: true }])
  expect(valuesIn(podEntries(served[0].text))).toEqual({
    image: 'etcd:3',
    command: 'etcd',
    '--good': '1',
    hostNetwork: 'true',
  })
  expect([encryptionKeys, withMore.served[0].isComplete]).toEqual([['aescbc:key1'], false])
})

test("containerd's first failed plugin is blamed, and not one that nothing needs", () => {
  const plugin = (type: string, id: string, error: string) =>
    `Type:     io.containerd.${type}\nID:       ${id}\nError:    \n          Code:     Unknown\n          Message:  ${error}\n\n`
  const plugins = [
    plugin('snapshotter.v1', 'zfs', 'skip plugin'),
    plugin('metadata.v1', 'bolt', 'invalid database'),
    plugin('grpc.v1', 'cri', 'unable to load a dependency: invalid database'),
  ]

  expect(criErrorIn(plugins.join(''))).toBe(
    'the plugin io.containerd.metadata.v1.bolt has failed: invalid database',
  )
})

test.each([
  ['enabled', 'active', { state: 'running', startsAtBoot: true }],
  ['disabled', 'inactive', { state: 'stopped', startsAtBoot: false }],
])('a disabled service whose socket is %s', (file, active, expected) => {
  const units = `Id=cri-docker.service\nLoadState=loaded\nActiveState=inactive\nUnitFileState=disabled\nTriggeredBy=cri-docker.socket

Id=cri-docker.socket\nLoadState=loaded\nActiveState=${active}\nUnitFileState=${file}`

  expect(unitIn(propertiesIn(units), 'cri-docker')).toMatchObject(expected)
})

describe('a firewall', () => {
  const nftables = (policy: string, ...rules: string[]): string =>
    [
      'table inet site {',
      '\tchain in {',
      `\t\ttype filter hook input priority filter; policy ${policy};`,
      '\t\tiifname "lo" accept',
      '\t\tct state established,related accept',
      ...rules.map((rule) => `\t\t${rule}`),
      '\t}',
      '\tchain zone {',
      '\t\ttcp dport 6000-7000 accept',
      '\t}',
      '}',
    ].join('\n')
  const blocked = (name: string, text: string) => blocksIn(new Map([[name, { ok: true, text }]]), [6443])

  test.each([
    ['eth1', 0],
    ['wg0', 0],
    ['docker0', 1],
    ['cni0', 1],
    ['eth2', 1],
  ])('that admits only %s has %d blocks', (device, count) => {
    const devices = `lo               UNKNOWN        127.0.0.1/8 ::1/128
eth0             UP             203.0.113.5/24 metric 100 fe80::1/64
eth1@if7         UP             10.0.0.1/24
eth2             DOWN           10.1.0.1/24
wg0              UNKNOWN        10.8.0.1/24
docker0          UP             172.17.0.1/16
cni0             UP             10.244.0.1/24`
    const answers = { devices, nftables: nftables('drop', `iifname "${device}" accept`) }

    expect(
      blocksIn(new Map(Object.entries(answers).map(([name, text]) => [name, { ok: true, text }])), [6443]),
    ).toHaveLength(count)
  })

  test.each([
    ['drop', 'tcp dport { 22, 80 } accept', true],
    ['drop', 'udp dport 6443 accept', true],
    ['drop', 'iifname "docker0" goto zone', true],
    ['drop', 'ct status dnat accept', true],
    ['drop', 'ct status snat,dnat accept', true],
    ['accept', 'ip saddr != 127.0.0.0/8 ip daddr 127.0.0.0/8 ct status dnat  counter drop', false],
    ['accept', 'tcp dport 6443 counter packets 1 bytes 2 drop', true],
    ['accept', 'reject with icmpx admin-prohibited', true],
    ['drop', 'tcp dport { 22, 6443 } accept', false],
    ['drop', 'jump zone', false],
    ['drop', 'ip saddr 10.0.0.0/8 accept', false],
    ['drop', 'ip6 saddr fd00::/8 accept', false],
    ['drop', 'tcp dport @allowed accept', false],
    ['drop', 'tcp dport vmap { 22 : drop, 6443 : accept }', false],
    ['accept', 'ip saddr 10.0.0.9 tcp dport 6443 drop', false],
    ['accept', 'ct state invalid counter packets 0 bytes 0 drop comment "accept"', false],
  ])('with policy %s and "%s" certainly blocks others: %s', (policy, rule, isBlocked) => {
    expect(blocked('nftables', nftables(policy, rule))).toMatchObject(
      isBlocked
        ? [{ isLocal: false, opening: 'nft insert rule inet site in tcp dport 6443 accept'.split(' ') }]
        : [],
    )
  })

  test.each([
    ['nat', 'postrouting', 'masquerade', ['oifname lo accept']],
    ['nat', 'postrouting', 'oifname "eth0" masquerade', []],
    ['filter', 'input', 'ip daddr 127.0.0.0/8 drop', ['iifname lo accept']],
  ])('with a %s chain in %s, "%s" may stop the host itself', (type, hook, rule, openings) => {
    const text = `table ip a {\n\tchain b {\n\t\ttype ${type} hook ${hook} priority 0; policy accept;\n\t\t${rule}\n\t}\n}`

    expect(blocked('nftables', text)).toMatchObject(
      openings.map((one) => ({
        isLocal: true,
        isCertain: false,
        opening: `nft insert rule ip a b ${one}`.split(' '),
      })),
    )
  })

  test.each([
    ['22', 'udp dport 53 accept', 1],
    ['6443', 'udp dport 53 accept', 0],
    ['22', 'ip saddr 10.0.0.0/24 goto filter_IN_trusted', 0],
  ])('of firewalld that admits port %s and has "%s" has %d blocks', (port, rule, count) => {
    const reject = 'reject with icmpx admin-prohibited'
    const chains = {
      filter_INPUT: [
        'type filter hook input priority filter + 10; policy accept;',
        'ct state { established, related } accept',
        'ct status dnat accept',
        'iifname "lo" accept',
        'jump filter_INPUT_ZONES',
        reject,
      ],
      filter_INPUT_ZONES: [rule, 'iifname "eth0" goto filter_IN_public', 'goto filter_IN_public'],
      filter_IN_public: ['jump filter_IN_public_allow', 'meta l4proto { icmp, ipv6-icmp } accept', reject],
      filter_IN_public_allow: [`tcp dport ${port} ct state { new, untracked } accept`],
      filter_IN_trusted: ['accept'],
    }
    const text = Object.entries(chains).map(
      ([name, rules]) => `\tchain ${name} {\n\t\t${rules.join('\n\t\t')}\n\t}\n`,
    )

    expect(blocked('nftables', `table inet firewalld {\n${text.join('')}}`)).toHaveLength(count)
  })

  test.each([
    ['filter', 'INPUT', 'iifname != "lo" drop', '-p tcp --dport 6443 -j ACCEPT'],
    ['nat', 'POSTROUTING', 'masquerade', '-o lo -j ACCEPT'],
  ])("in iptables' own table %s is opened with iptables", (table, chain, rule, opening) => {
    const hook = `type ${table} hook ${chain.toLowerCase()} priority 0; policy accept;`

    expect(
      blocked('nftables', `table ip ${table} {\n\tchain ${chain} {\n\t\t${hook}\n\t\t${rule}\n\t}\n}`),
    ).toMatchObject([{ opening: `iptables-nft -t ${table} -I ${chain} ${opening}`.split(' ') }])
  })

  test.each([
    ['/usr/sbin/iptables-legacy', 'iptables-legacy'],
    ['', 'iptables'],
  ])('of legacy iptables, on a host with %j, is opened with %s', (path, program) => {
    expect(blocked('iptables', `${path}\n:INPUT DROP [0:0]`)[0].opening[0]).toBe(program)
  })

  test.each([
    ['-p tcp -m tcp --dport 22 -j ACCEPT', 1],
    ['-p tcp -m multiport --dports 22,6000:7000 -j ACCEPT', 0],
    ['! -i eth1 -j ACCEPT', 0],
  ])('of legacy iptables with "%s" has %d blocks', (rule, count) => {
    expect(blocked('iptables', `:INPUT DROP [0:0]\n-A INPUT -i lo -j ACCEPT\n-A INPUT ${rule}`)).toHaveLength(
      count,
    )
  })
})

test.each([
  ['multi-user.target.wants', 'ExecStart=/sbin/swapoff -a', 0],
  ['kubelet.service.requires', 'ExecStart=/bin/sh -c "swapoff --all"', 0],
  ['multi-user.target.wants', 'ExecStop=/sbin/swapoff -a', 1],
  ['multi-user.target.wants', 'ExecStartPre=-/sbin/swapoff /dev/zram0', 1],
  ['.', 'ExecStart=/sbin/swapoff -a', 1],
])('a service in %s with %s leaves %d swap entries', async (place, line, count) => {
  const etc = scratch()
  mkdirSync(join(etc, 'systemd/system', place), { recursive: true })
  writeFileSync(join(etc, 'systemd/system', place, 'own.service'), `[Service]\n${line}\n`)
  writeFileSync(join(etc, 'fstab'), '/swap.img none swap sw 0 0\n')
  const probes = Object.entries(diskProbes)
    .filter(([name]) => /^(fstab$|swapoff)/.test(name))
    .map(([name, probe]) => [name, String(probe).replaceAll(/\/(etc|var)\//g, `${etc}/`)])

  expect(swapIn(await runProbes(localHost(), Object.fromEntries(probes))).inFstab).toHaveLength(count)
})

test.each([
  ['    - name: A\n      value: b\n    - name: C', [6, 7]],
  ['    - value: b\n      name: A\n\n    # Next\n    image: etcd', [6, 7]],
  ['    - name: A\n      value: b\n      other: c', [7, 7]],
])('a variable is removed with its name, which would otherwise set it to nothing: %j', (items, lines) => {
  const entries = podEntries(
    `spec:\n  containers:\n  - name: etcd\n    command: [etcd]\n    env:\n${items}\n`,
  )

  expect(entries.find(({ key }) => key === 'env.A.value')?.lines).toEqual(lines)
})
