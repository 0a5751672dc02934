import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { bootFindings, diagnose } from '../../../src/core/diagnosis/diagnose.ts'
import { crashing, down, file, healthy, named, pod, recorded, recordings, setting } from './hosts.ts'

/** The first cause on host-a, after this change. */
function causeOf(change: (host, facts) => unknown, masters = 1) {
  const facts = healthy(masters)
  change(facts.hosts[0], facts)
  const [first] = diagnose(facts).causes
  return { ...first, script: first.fix.commands.join('\n') }
}

function scratch(): string {
  const folder = mkdtempSync(join(tmpdir(), 'hf-fixes-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return folder
}

/** Runs a command on a stand-in for this file, whose only line lacks its end. */
function linesAfter(command: string, path: string): string[] {
  const own = join(scratch(), 'file')
  writeFileSync(own, 'old')
  const script = command.replaceAll('sudo ', '').replaceAll(path, own)
  execFileSync('sh', ['-ec', `openssl() { echo key; }\n${script}`])
  return readFileSync(own, 'utf8').split('\n')
}

const history = (fields = {}) => ({
  served: [],
  encryptionKeys: [],
  packages: [],
  dataFolders: [],
  ...fields,
})
const was = (value: string | null, hasServed: boolean) => ({
  earlier: { source: 'a copy', value, hasServed },
})
const withTag = (image: string, tag: string): string => image.replace(/:[^:]*$/, `:${tag}`)

test.each(recordings)('each fix in %s says what it costs', (name) => {
  const { causes, nextBoot } = diagnose(recorded(name).facts)

  expect([...causes, ...nextBoot].filter(({ fix }) => !fix.cost)).toEqual([])
})

test('a revoked admin.conf is one cause on three masters, and its fix leaves etcd alone', () => {
  const facts = healthy(3)
  for (const { endpoint } of facts.hosts) Object.assign(endpoint, { isRevoked: true })

  const { causes, etcdData } = diagnose(facts)

  expect(causes.map(({ id }) => id)).toEqual(['admin-revoked'])
  expect(causes[0].fix.commands.at(-1)).toMatch(/kubeadm:cluster-admins.*super-admin\.conf auth reconcile/)
  expect(etcdData.map(({ state }) => state)).toEqual(Array(3).fill('present'))
})

describe('another minor version', () => {
  const upgraded = (name: 'etcd' | 'apiserver', hasServed: boolean, oldControllers = true) =>
    causeOf((host) => {
      const { image, component } = pod(host, name)
      const old = withTag(image, name === 'etcd' ? '3.5.9-0' : 'v1.30.2')
      for (const one of ['manager', 'scheduler'])
        if (oldControllers) pod(host, one).image = withTag(pod(host, one).image, 'v1.30.2')
      host.runtime.images = [image, old]
      setting(host, component, 'image', was(old, hasServed))
      down(host, name, { crash: 'something new' })
    })

  test('is offered if the new one has never been ready', () => {
    expect(upgraded('apiserver', true)).toMatchObject({
      id: 'upgrade-failed',
      script: expect.stringContaining(':v1.30.2'),
    })
  })

  test.each([
    ['from a copy, since the new one may have served', 'apiserver', false, true],
    ['for an apiserver whose controllers are newer', 'apiserver', true, false],
    ['for etcd', 'etcd', true, true],
  ] as const)('is never offered %s', (_, name, hasServed, oldControllers) => {
    expect(upgraded(name, hasServed, oldControllers).fix.commands).toEqual([])
  })

  test('does not replace a missing image', () => {
    const { script } = causeOf((host) => {
      const old = withTag(pod(host, 'apiserver').image, 'v1.30.2')
      pod(host, 'scheduler').image = withTag(pod(host, 'scheduler').image, 'v1.30.2')
      host.runtime.images = [old]
      down(host, 'apiserver', { startError: 'ErrImagePull' })
    })

    expect(script).toMatch(/images pull --hosts-dir=\/etc\/containerd\/certs.d \S+apiserver:v(?!1\.30)/)
  })

  test.each([
    ['etcd', '3.5.9-0'],
    ['kube-apiserver', 'v1.30.2'],
  ])('does not replace the missing manifest of %s', (name, tag) => {
    const { id, script } = causeOf((host) => {
      const { image } = pod(host, name)
      down(host, name === 'etcd' ? name : 'apiserver')
      host.pods = host.pods.filter((one) => one.name !== name)
      host.runtime.images = [image]
      host.copies = [{ name, file: '/root/old.yaml', image: withTag(image, tag), ageSeconds: 0 }]
    })

    expect([id, script]).toEqual(['manifest-missing', ''])
  })
})

describe("etcd's data", () => {
  const damage = { crash: 'failed to open database: invalid database' }

  test.each([
    ['failed to unmarshal mvccpb.KeyValue', 'damaged'],
    ['range failed to find revision pair', 'damaged'],
    ['found data inconsistency with peers', 'damaged'],
    ['invalid value "99999999999999999999" for flag -snapshot-count: value out of range', 'present'],
    ['failed to open database: cannot allocate memory', 'present'],
    ['failed to open WAL: input/output error', 'present'],
    ['panic: runtime error: index out of range [3]', 'present'],
  ])('after "%s" is %s', (crash, state) => {
    const facts = healthy()
    down(facts.hosts[0], 'etcd', { crash })

    expect(diagnose(facts).etcdData).toMatchObject([{ state }])
  })

  test('is not mounted over while etcd runs', () => {
    const { fix } = causeOf((host) =>
      Object.assign(host.etcd, {
        unmounted: '/var/lib/etcd',
        isMountDeclared: true,
        isNew: true,
        isEmpty: true,
      }),
    )

    expect(fix.commands).toEqual([
      'sudo systemctl stop kubelet',
      "sudo pkill --ns=1 --nslist=net -x 'etcd|kube-apiserver' || true",
      'sudo systemctl start /var/lib/etcd && sudo systemctl restart kubelet',
    ])
  })

  test('is not bootstrapped by the next fix if its disk fails to mount', () => {
    const facts = healthy()
    const [host] = facts.hosts
    Object.assign(host.etcd, { unmounted: '/var/lib/etcd', isMountDeclared: true, hasLog: false })
    down(host, 'etcd')
    crashing(host, { state: 'stopped' })

    expect(diagnose(facts).causes.map(({ fix }) => fix.commands)).toEqual([
      ['sudo systemctl start /var/lib/etcd && sudo systemctl restart kubelet'],
      [],
    ])
  })

  test('is dropped from a member only if the others have it, and quorum', () => {
    expect(causeOf((host) => down(host, 'etcd', damage), 3).fix).toMatchObject({
      advice: expect.stringContaining('member remove'),
      commands: [],
    })
  })

  test.each([
    ['are empty', (other) => Object.assign(other.etcd, { emptySign: 'NotFound' })],
    ['have no quorum', (other) => Object.assign(pod(other, 'etcd'), { unready: 'RAFT NO LEADER' })],
  ])('is neither dropped nor salvaged if the other members %s', (_, change) => {
    const facts = { ...healthy(3), adoption: undefined }
    down(facts.hosts[0], 'etcd', damage)
    for (const other of facts.hosts.slice(1)) change(other)

    expect(diagnose(facts).causes.find(({ id }) => id === 'etcd-damaged').fix.commands).toEqual([
      'holdfast recover',
    ])
  })

  test('that is there is not left for an older directory', () => {
    const { script } = causeOf((host) => {
      host.history = history({ dataFolders: [{ path: '/var/lib/old', ageSeconds: 9 }] })
      setting(host, 'etcd', 'volumes.etcd-data.hostPath.path', {
        earlier: { ...was('/var/lib/old', true).earlier, path: '/var/lib/old' },
      })
      down(host, 'etcd')
    })

    expect(script).toBe('')
  })

  test.each([
    ['has the cluster', { names: [] }, false],
    ['is empty', undefined, true],
  ])(
    'gives way to a copy only if it is empty, not if admin.conf is merely forbidden: it %s',
    (_, cluster, isReplaced) => {
      const path = '/etc/kubernetes/tmp/kubeadm-backup-etcd-2026-01-01-00-00-00/etcd'

      const { id, script } = causeOf((host) => {
        host.etcd.emptySign = 'Forbidden'
        host.history = history({ cluster, dataFolders: [{ path, ageSeconds: 9e6 }] })
      })

      expect([id, script.includes(path)]).toEqual(['cluster-empty', isReplaced])
    },
  )

  test('of a lone member is salvaged', () => {
    expect(causeOf((host) => down(host, 'etcd', damage)).fix.commands.at(-1)).toBe('holdfast recover --yes')
  })

  test.each([
    [[], false],
    [[{ path: '/var/lib/old', ageSeconds: 9 }], true],
  ])('is looked for in its former directory only if it is there (%j)', (dataFolders, isReverted) => {
    const facts = healthy()
    const [host] = facts.hosts
    host.history = history({ dataFolders })
    Object.assign(host.etcd, { hasDatabase: false, hasLog: false })
    setting(host, 'etcd', 'volumes.etcd-data.hostPath.path', {
      earlier: { ...was('/var/lib/old', true).earlier, path: '/var/lib/old' },
    })
    down(host, 'etcd')
    crashing(host, { state: 'stopped' })

    const { causes } = diagnose(facts)

    expect(named(causes)).toEqual(['etcd-data-missing a', 'kubelet-stopped a'])
    expect(causes.map(({ fix }) => fix.commands.join().includes('systemctl'))).toEqual([isReverted, false])
  })
})

describe('a port that is taken', () => {
  const takenBy = (holder) =>
    causeOf((host) => {
      down(host, 'apiserver', { crash: 'listen tcp 0.0.0.0:6443: bind: address already in use' })
      host.listeners.push({ port: 6443, pid: 99, ...holder })
    }).fix.commands[0]

  test.each([
    [
      { program: 'docker-proxy', unit: 'docker.service' },
      'sudo docker ps --quiet --filter=publish=6443 | sudo xargs docker stop',
    ],
    [{ program: 'socat', unit: 'cron.service', ownsUnit: false }, 'sudo kill 99'],
    [
      { program: 'nginx', unit: 'nginx.service', ownsUnit: true },
      'sudo systemctl disable --now nginx.service',
    ],
  ])('by %j', (holder, command) => {
    expect(takenBy(holder)).toBe(command)
  })
})

test('a kubelet that falls back to its bootstrap kubeconfig is traced by the error before that', () => {
  const crash =
    'unable to load bootstrap kubeconfig: stat /etc/kubernetes/bootstrap-kubelet.conf: no such file'
  const first = 'unable to read existing bootstrap client config due to open /a: too many open files'

  const { problem } = causeOf((host) => {
    setting(host, 'kubelet', 'LimitNOFILE', { value: '8', syntax: 'unit' })
    crashing(host, { crash, errors: [first, crash] })
  })

  expect(problem).toContain('LimitNOFILE')
})

describe('the pod of a former manifest', () => {
  const kill = 'sudo pkill --ns=1 --nslist=net -x etcd || true'

  test('is stopped if it keeps the port', () => {
    const { id, script } = causeOf((host) => {
      down(host, 'apiserver')
      pod(host, 'etcd').crash = 'discovery failed: listen tcp 10.0.0.1:2380: bind: address already in use'
    })

    expect([id, script]).toEqual(['port-in-use', `${kill}\nsudo systemctl restart kubelet`])
  })

  test('is stopped by a fix that edits the manifest, once the kubelet has forgotten it', () => {
    const { script } = causeOf((host) => {
      down(host, 'apiserver')
      pod(host, 'etcd').unready = 'unhealthy'
      setting(host, 'etcd', '--widget-count', { value: '9', ...was('1', true) })
    })

    expect(script.split('\n').slice(-2)).toEqual(['sudo systemctl restart kubelet', kill])
  })
})

describe('a changed setting', () => {
  const failsWith = (crash: string, change: (host) => unknown) =>
    causeOf((host) => {
      change(host)
      down(host, 'apiserver', { crash })
    })

  test('is traced from an error that no rule knows, and only it goes back', () => {
    const { id, problem, script } = failsWith('the widget count is too high', (host) => {
      setting(host, 'kube-apiserver', '--widget-count', { value: '9', ...was('1', true) })
      setting(host, 'kube-apiserver', '--v', { value: '4', ...was('2', true) })
    })

    expect([id, problem]).toEqual(['bad-flag', expect.stringContaining('--widget-count')])
    expect(script).toMatch(/^(?!.*--v=).*--widget-count=1/s)
  })

  test('brings back the guard that it has replaced', () => {
    const { script } = failsWith('unknown flag: --autorization-mode', (host) => {
      setting(host, 'kube-apiserver', '--autorization-mode', { value: 'RBAC', ...was(null, true) })
      setting(host, 'kube-apiserver', '--authorization-mode', {
        value: null,
        line: undefined,
        ...was('RBAC', true),
      })
    })

    expect(script).toContain('--authorization-mode=RBAC')
  })

  test('takes no guard from a copy that may never have served', () => {
    expect(
      failsWith('', (host) =>
        setting(host, 'kube-apiserver', '--authorization-mode', was('AlwaysAllow', false)),
      ).script,
    ).toBe('')
  })

  test.each([
    ['NodeRestrictoin', 'NodeRestriction,PodSecurity#'],
    ['PodSecurityPolicy', '=PodSecurity#'],
  ])('loses only the admission plugin %s', (plugin, left) => {
    const { script } = failsWith(`enable-admission-plugins plugin "${plugin}" is unknown`, (host) =>
      setting(host, 'kube-apiserver', '--enable-admission-plugins', { value: `${plugin},PodSecurity` }),
    )

    expect(script).toContain(left)
  })
})

test('a drop-in that systemd rejects is moved aside, and the main unit stays', () => {
  const path = '/etc/systemd/system/kubelet.service.d/20-ip.conf'

  const { script } = causeOf((host) => {
    host.settings.push({ consumer: 'kubelet', file: path, key: 'ExecStart', syntax: 'unit', line: 2 })
    host.paths.push({ path, type: 'file', ageSeconds: 5 })
    crashing(host, { state: 'stopped', loadError: 'bad unit file setting' })
  })

  expect(script).toMatch(
    /^sudo mv .*20-ip.conf.before-fix\nsudo systemctl daemon-reload\nsudo systemctl restart kubelet$/,
  )
})

describe('an apiserver that only times out', () => {
  const timeout = 'error creating storage factory: context deadline exceeded'
  const silent = (change: (host) => unknown) =>
    causeOf((host) => {
      down(host, 'apiserver', { crash: timeout })
      change(host)
    })

  test('cannot resolve the name of its etcd', () => {
    const { id, fix } = silent((host) => {
      setting(host, 'kube-apiserver', '--etcd-servers', { value: 'https://localhost:2379' })
      host.unresolved = ['localhost']
    })

    expect([id, linesAfter(fix.commands[0], '/etc/hosts')]).toEqual([
      'name-unresolved',
      ['old', '127.0.0.1 localhost', ''],
    ])
  })

  test('is turned away by etcd', () => {
    const found = silent((host) =>
      pod(host, 'apiserver').errors.push('retrying failed: etcdserver: permission denied'),
    )

    expect(found).toMatchObject({
      id: 'crash',
      problem: expect.stringMatching(/etcdserver: permission denied$/),
    })
  })

  test('may be stopped by a rule, which counts only once a connection has failed', () => {
    const block = {
      port: 2379,
      isLocal: true,
      isCertain: false,
      rule: 'masquerade',
      opening: ['nft', 'insert'],
    }

    const without = silent((host) => host.blocks.push(block))
    const found = silent((host) =>
      Object.assign(host, { blocks: [block], apiserver: { ...host.apiserver, etcdError: 'no response' } }),
    )

    expect([without.id, found.id, found.fix.commands[0]]).toEqual([
      'unknown',
      'etcd-unreachable',
      'sudo nft insert',
    ])
  })

  test.each([
    [5_000, 'setting-changed'],
    [990, 'unknown'],
  ])('reads a file that changed %d s ago, on a host that booted 1,000 s ago', (ageSeconds, id) => {
    const found = silent((host) => {
      Object.assign(host, { uptimeSeconds: 1_000, history: history({ lastStartSeconds: 9_000 }) })
      setting(host, 'kube-apiserver', '--token-auth-file', { value: '/a.csv', path: '/a.csv', kind: 'file' })
      host.paths.push({ path: '/a.csv', type: 'file', ageSeconds })
    })

    expect(found.id).toBe(id)
  })
})

test.each([
  [true, 'runtime-data'],
  [false, 'crash'],
])('a program that cannot run is damaged only if its image has served (%s)', (hasServed, id) => {
  const found = causeOf((host) => {
    host.history = history({ served: hasServed ? [pod(host, 'apiserver')] : [] })
    down(host, 'apiserver', { crash: 'exec /usr/local/bin/kube-apiserver: exec format error' })
  })

  expect(found.id).toBe(id)
})

test("manifests are not blamed for their node's new name", () => {
  const facts = healthy()
  const [host] = facts.hosts
  host.hostname = host.kubelet.nodeName = 'a_b'
  for (const name of ['etcd', 'apiserver'] as const)
    down(host, name, {
      crash: '',
      manifestError: `metadata.name: Invalid value: ${pod(host, name).name}-a_b: a lowercase…`,
    })

  expect(named(diagnose(facts).causes)).toEqual(['hostname-changed a'])
})

test.each([
  [
    'expired certificates',
    (host) =>
      Object.assign(
        host.certificates.find(({ name }) => name === 'apiserver'),
        { validTo: '2020' },
      ),
    1,
  ],
  [
    'a stopped kubelet that is disabled',
    (host) => crashing(host, { state: 'stopped', startsAtBoot: false }),
    1,
  ],
  ['a stopped kubelet that is enabled', (host) => crashing(host, { state: 'stopped' }), 0],
])('the next boot with %s', (_, change, count) => {
  const facts = healthy()
  change(facts.hosts[0])

  expect(bootFindings(facts.hosts[0], facts)).toHaveLength(count)
})

describe('credentials', () => {
  test.each(['apiserver.key', 'apiserver-etcd-client.crt', 'etcd/ca.crt'])(
    '%s is blamed if it is swapped, and not its partner',
    (name) => {
      const { id, problem } = causeOf((host) => {
        const { certificates, keyIds } = file(
          host,
          `pki/front-proxy-${name.includes('ca.') ? 'ca' : 'client'}${name.slice(-4)}`,
        )
        Object.assign(file(host, `pki/${name}`), { certificates, keyIds, ageSeconds: 5 })
        down(host, 'apiserver')
      })

      expect([id, problem]).toEqual([
        'credential-mismatch',
        expect.stringContaining(`: /etc/kubernetes/pki/${name} `),
      ])
    },
  )

  test("etcd's certificate is issued for the member's address, and nothing restarts if that fails", () => {
    const { fix } = causeOf((host) => {
      host.etcd.address = '10.7.7.7'
      host.addresses.push('10.7.7.7')
      Object.assign(file(host, 'etcd/peer.crt'), { type: 'missing', certificates: undefined })
      down(host, 'etcd')
    })

    expect(fix.commands.at(-1)).toMatch(
      /"advertiseAddress":"10.7.7.7".*certs etcd-peer --config=\S+ && .*restart kubelet$/,
    )
  })

  test.each([
    ['The connection to the server was refused', false],
    ['tls: failed to verify certificate: x509: certificate signed by unknown authority', true],
  ])('of an admin.conf that trusts another CA are at fault after "%s": %s', (error, isBlamed) => {
    const facts = healthy()
    const [host] = facts.hosts
    const { certificates } = file(host, 'pki/front-proxy-ca.crt')
    Object.assign(file(host, 'admin.conf#certificate-authority-data'), { certificates, ageSeconds: 5 })
    host.endpoint.error = error

    expect(named(diagnose(facts).causes).includes('credential-mismatch a')).toBe(isBlamed)
  })

  test("expired ones are renewed by Holdfast, which checks kubeadm's version", () => {
    const { fix } = causeOf((host) => {
      host.certificates.find(({ name }) => name === 'apiserver').validTo = '2020-01-01T00:00:00.000Z'
      down(host, 'apiserver')
    })

    expect(fix.commands.at(-1)).toBe('holdfast certs renew')
  })
})

test.each([
  ['cgroup-driver', { cgroupDriver: 'cgroupfs' }, /\/a SystemdCgroup = true.*tasks kill/s],
  [
    'cri-disabled',
    { cgroupDriver: undefined, disablesCri: true, criError: 'not loaded' },
    /\/a SystemdCgroup = true/,
  ],
])('the fix for %s inserts the cgroup driver', (id, runtime, pattern) => {
  const found = causeOf((host) => {
    host.cgroupVersion = 2
    host.kubelet.cgroupDriver = 'systemd'
    Object.assign(host.runtime, runtime, { tellsDriver: false })
    down(host, 'etcd')
  })

  expect(found).toMatchObject({ id, script: expect.stringMatching(pattern) })
})

test('a disk that is added to fstab holds up the kubelet, and not the boot', () => {
  const [facts, etc] = [healthy(), scratch()]
  const fstab = join(etc, 'fstab')
  const root = 'LABEL=root / ext4 defaults 0 1'
  writeFileSync(fstab, root)
  facts.hosts[0].etcd.manualMount = { mountPoint: '/my etcd', type: 'xfs', source: 'UUID=1', isBind: false }

  const script = diagnose(facts).nextBoot[0].fix.commands.join('\n')
  execFileSync('sh', ['-ec', script.replaceAll('sudo ', '').replaceAll('/etc/', `${etc}/`)])

  expect(readFileSync(fstab, 'utf8').split('\n')).toEqual([root, 'UUID=1 /my\\040etcd xfs nofail 0 2', ''])
  expect(readFileSync(`${fstab}.before-fix`, 'utf8')).toBe(root)
  expect(readFileSync(join(etc, 'systemd/system/kubelet.service.d/etcd-disk.conf'), 'utf8')).toBe(
    '[Unit]\nRequiresMountsFor="/my etcd"\n',
  )
})

test.each([
  ['/var/log/syslog.1', true],
  ['/var/log/haproxy.log', true],
  ['/var/log/pods/shop_web-1_0f/web/0.log', true],
  ['/run/containerd/io.containerd.runtime.v2.task/k8s.io/0f/log.json', true],
  ['/var/lib/etcd/debug.log', true],
  ['/srv/www/shop-access.log.1', true],
  ['/var/log/kubernetes/audit.log', false],
  ['/opt/local-path-provisioner/pvc-1_shop_broker/kahadb/db-12.log', false],
  ['/data/bookkeeper/ledgers/current/a1.log', false],
  ['/srv/shop/orders.log', false],
])('the fix for a full disk empties %s: %s', (path, isEmptied) => {
  const { script } = causeOf((host) =>
    Object.assign(host.disks[0], { freeBytes: 0, largest: [{ path, sizeBytes: 1e9 }] }),
  )

  expect(script.includes('truncate')).toBe(isEmptied)
})

test.each([
  ['true', false],
  ['false', true],
])('with discard_unpacked_layers = %s, damaged layers are removed: %s', (value, isRemoved) => {
  const { id, script } = causeOf((host) => {
    const key = 'plugins.io.containerd.grpc.v1.cri.containerd.discard_unpacked_layers'
    host.settings.push({ consumer: 'runtime', file: host.runtime.configFile, key, value, line: 9 })
    host.history = history({ served: [pod(host, 'apiserver')] })
    down(host, 'apiserver', { crash: 'exec /usr/local/bin/kube-apiserver: exec format error' })
  })

  expect([id, script.includes(' remove')]).toEqual(['runtime-data', isRemoved])
})

test.each([
  ['run', 0, []],
  ['have ended', 1, ['daemon-reload', 'restart containerd', 'restart kubelet']],
])('containerd starts without its database only if no container is left: they %s', (_, status, started) => {
  const { id, fix } = causeOf((host) => {
    file(host, '/meta.db').error = 'invalid database'
    const { path } = file(host, '/meta.db')
    host.paths.push({ path: `${path}.bak`, type: 'file', sizeBytes: 9, copyOf: path })
    host.runtime.state = 'crashing'
  })
  const folder = scratch()
  const programs = { sudo: 'exec "$@"', mv: '', cp: '', pgrep: `exit ${status}`, systemctl: 'echo "$@"' }
  for (const [name, text] of Object.entries(programs))
    writeFileSync(join(folder, name), `#!/bin/sh\n${text}`, { mode: 0o755 })
  symlinkSync('/bin/sh', join(folder, 'sh'))

  const { stdout } = spawnSync('/bin/sh', ['-c', fix.commands.at(-1)], { env: { PATH: folder } })

  expect([id, String(stdout).split('\n').filter(Boolean)]).toEqual(['runtime-data', started])
})

test.each([
  ['ufw', 'site', ['nft']],
  ['ufw', undefined, ['ufw']],
  ['firewalld', 'site', ['firewall-cmd', 'firewall-cmd', 'nft']],
  ['firewalld', 'firewalld', ['firewall-cmd', 'firewall-cmd']],
])('while %s runs, a port that is blocked in the table %s is opened with %j', (name, table, programs) => {
  const { id, fix } = causeOf((host) => {
    host.otherUnits = [{ name, state: 'running', startsAtBoot: true }]
    const opening = ['nft', 'insert', 'rule', 'inet', table, 'input']
    if (table) host.blocks.push({ port: 6443, isLocal: false, isCertain: true, rule: 'drop', opening })
    else host.endpoint.error = 'i/o timeout'
  })

  expect([id, fix.commands.map((one) => one.split(' ')[1])]).toEqual(['endpoint-blocked', programs])
})

test('a kubeadm of another minor version is not told to renew', () => {
  const { id, script } = causeOf((host) => {
    host.certificates.find(({ name }) => name === 'apiserver').validTo = '2020-01-01T00:00:00.000Z'
    Object.assign(host, { etcd: undefined, kubeadmVersion: '1.99.0' })
    down(host, 'apiserver')
  })

  expect([id, script]).toEqual(['certificates-expired', ''])
})

test('a renewal does not end an external etcd on the same host', () => {
  const { script } = causeOf((host) => {
    host.certificates.find(({ name }) => name === 'apiserver').validTo = '2020-01-01T00:00:00.000Z'
    host.etcd = undefined
    down(host, 'apiserver')
  })

  expect(script).toMatch(
    /certs renew all\nsudo pkill .* -x 'kube-apiserver\|kube-controller\|kube-scheduler'/,
  )
})

describe('the fix for the cgroup driver', () => {
  const table = (name: string): string =>
    `  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.${name}.options]`

  /** Runs it where `containerd config dump` prints these lines. */
  function applied(dump: string[]) {
    const folder = scratch()
    const configFile = join(folder, 'config.toml')
    writeFileSync(configFile, '', { mode: 0o600 })
    writeFileSync(join(folder, 'dump'), dump.map((line) => `${line}\n`).join(''))
    const { script } = causeOf((host) => {
      host.cgroupVersion = 2
      host.kubelet.cgroupDriver = 'systemd'
      Object.assign(host.runtime, { configFile, cgroupDriver: 'cgroupfs', tellsDriver: false })
      down(host, 'etcd')
    })
    const sudo =
      'sudo() { case $1 in containerd) cat dump;; install|test|grep|mv) "$@";; *) echo "$@";; esac; }'
    const { stdout } = spawnSync('sh', ['-c', `${sudo}\n${script}`], { cwd: folder })
    return {
      lines: readFileSync(configFile, 'utf8').trimEnd().split('\n'),
      mode: statSync(configFile).mode & 0o777,
      endsPods: stdout.includes('tasks kill'),
    }
  }

  test.each([[['    SystemdCgroup = false']], [[]]])('covers all runtimes, if runc has %j', (own) => {
    const other = (name: string, value: boolean) => [table(name), `    SystemdCgroup = ${value}`]

    expect(applied([...other('nvidia', false), table('runc'), ...own, ...other('youki', true)])).toEqual({
      lines: [...other('nvidia', true), table('runc'), 'SystemdCgroup = true', ...other('youki', true)],
      mode: 0o600,
      endsPods: true,
    })
  })

  test('ends no pod if it cannot rewrite the file', () => {
    expect(applied([]).endsPods).toBe(false)
  })
})

test.each([
  [
    '/etc/hosts',
    (host) => Object.assign(host.endpoint, { host: 'api.test', addresses: [], error: 'no such host' }),
  ],
  [
    '/etc/kubernetes/pki/sa.pub',
    (host) => {
      Object.assign(file(host, '/sa.key'), { type: 'missing', keyIds: undefined })
      down(host, 'apiserver')
    },
  ],
  [
    '/etc/sysctl.d/99-kubelet-fix.conf',
    (host) => crashing(host, { crash: 'invalid kernel flag: kernel/panic, expected value: 10' }),
  ],
])('a fix that adds a line to %s keeps the last one', (path, change) => {
  const [command] = causeOf(change)
    .fix.commands.find((one) => one.includes(path))
    .split(' && ')

  expect(linesAfter(command, path)).toEqual(['old', expect.stringMatching(/./), ''])
})

test("a drop-in that hides kubeadm's is kept", () => {
  const path = '/etc/systemd/system/kubelet.service.d/10-kubeadm.conf'

  const { fix } = causeOf((host) => {
    host.paths.unshift({ path, type: 'file', sizeBytes: 60 })
    crashing(host, { configFile: undefined, hasKubeconfigFlag: false })
  })

  expect(fix.commands[0]).toBe(`sudo mv -T --backup=t ${path} ${path}.before-fix`)
})

test("a missing image is pulled with crictl, which uses the runtime's mirrors", () => {
  const { script } = causeOf((host) => {
    host.paths.push({ path: '/usr/bin/crictl', type: 'file' })
    host.runtime.images = []
    down(host, 'apiserver', { startError: 'ErrImagePull' })
  })

  expect(script).toMatch(/^sudo crictl --runtime-endpoint=\S+containerd.sock pull \S+apiserver:/)
})
