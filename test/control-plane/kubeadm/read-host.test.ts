import { spawn } from 'node:child_process'
import { describe, expect, onTestFinished, test } from 'vitest'
import { UnknownFactError } from '../../../src/base/exec/facts.ts'
import { unlistedEtcdHosts } from '../../../src/control-plane/kubeadm/checks/split-brain.ts'
import { readHostFacts } from '../../../src/control-plane/kubeadm/host/facts.ts'
import { readFiles } from '../../../src/control-plane/kubeadm/host/read-files.ts'
import { workerConfig } from '../../../src/control-plane/kubeadm/host/worker-config.ts'
import { isForeign, observeHosts } from '../../../src/control-plane/kubeadm/observe/hosts.ts'
import { newHostPreflight } from '../../../src/control-plane/kubeadm/preflight/new-hosts.ts'
import { examineHost } from '../../../src/control-plane/kubeadm/preflight/system.ts'
import { stateOf } from '../../../src/control-plane/kubeadm/restore/find-hosts.ts'
import { declarationWith } from '../../core/healing/declared.ts'
import { isPossible } from './empty-host.ts'
import { fakeRoot, nodeFiles, program } from './fake-root.ts'
import { said } from './seen.ts'

const [master, worker] = [await nodeFiles('master'), await nodeFiles('worker')]
const role = { name: 'a', willBeMaster: true, isSpare: false, isNew: true, isFirstMaster: true }
const failing = (name: string, message = 'Input/output error') =>
  program(name, `echo '${name}: ${message}' >&2; exit 1`)
/** Not even root can read it. */
const unreadable = (path: string): string => `ln -sf /proc/self/clear_refs ${path}`

const unknownAmong = (facts: object): string[] =>
  Object.keys(facts).filter((name) => Object.getOwnPropertyDescriptor(facts, name)?.get)

describe.runIf(isPossible)('on a fake root', () => {
  test('a bare host lacks everything, and nothing is unknown', async () => {
    const facts = await readHostFacts(fakeRoot({}))

    expect(unknownAmong(facts)).toEqual([])
    expect(facts).toMatchObject({
      files: [],
      stopped: [],
      hasKubeadm: false,
      kubeletVersion: undefined,
      noProxy: undefined,
    })
  })

  test('a master is read, even with a link that loops or leads nowhere', async () => {
    const host = fakeRoot(
      {
        ...master,
        '/etc/kubernetes/manifests/vip.yaml': 'image: kube-vip\n',
        '/etc/haproxy/haproxy.cfg': '  server a 10.0.0.1:6443\n',
        '/etc/keepalived/keepalived.conf': 'vrrp_instance api {\n',
      },
      'ln -sfn /etc/kubernetes/pki /etc/kubernetes/pki/pki; ln -sf gone /etc/haproxy/old.cfg',
    )

    expect({ ...(await readHostFacts(host)) }).toMatchObject({
      nodeName: 'a',
      versions: ['1.36.1', '1.36.1', '1.36.1'],
      kubeletVersion: '1.36.1',
      serverAddresses: ['10.0.0.9'],
      kubeVip: { 'manifests/vip.yaml': 'image: kube-vip\n' },
      backends: [{ file: '/etc/haproxy/haproxy.cfg', line: 'server a 10.0.0.1:6443' }],
      hasUncheckedVip: true,
      routes: [{ range: '10.9.0.0/16' }],
      cniFiles: ['10-flannel.conflist'],
    })
  })

  test('kube-vip is found in a manifest of the control plane too', async () => {
    const host = fakeRoot({ ...master, '/etc/kubernetes/manifests/etcd.yaml': 'image: kube-vip' })

    expect(await readHostFacts(host, ['kubeVip'])).toEqual({
      kubeVip: { 'manifests/etcd.yaml': 'image: kube-vip' },
    })
  })

  test.each([
    ['/dev/b /var/lib/etcd ext4 password=secret', /^\/var\/lib\/etcd is not mounted/],
    ['# /dev/b /var/lib/etcd ext4', /^$/],
    ['/dev/b /var/lib ext4', /^$/],
  ])('the data disk, with %s in /etc/fstab', async (line, expected) => {
    const host = fakeRoot({ ...master, '/etc/fstab': `${line}\n` })

    expect((await readHostFacts(host, ['unmounted'])).unmounted ?? '').toMatch(expected)
  })

  test('no key leaves the host, even after a certificate that is cut short', async () => {
    const cut = { '/etc/kubernetes/pki/ca.crt': '-----BEGIN CERTIFICATE-----\nMII' }
    const host = fakeRoot({ ...master, ...cut })
    let sent = ''

    await readHostFacts({
      name: 'a',
      async run(command, options) {
        const result = await host.run(command, options)
        const groups = Map.groupBy(result.stdout.trim().split('\n'), (line) => line.split(' ')[0])
        sent = [...groups.values()]
          .map((lines) => atob(lines.map((line) => line.split(' ')[1]).join('')))
          .join()
        return result
      },
    })

    expect(sent).toContain('client-certificate-data')
    expect(sent).not.toMatch(/secret-key|PRIVATE KEY/)
  })

  test("kubelet's NO_PROXY is read from its process", async () => {
    const env = { https_proxy: 'http://user:password@localhost', NO_PROXY: '.internal' }
    const kubelet = spawn('/bin/sleep', ['60'], { env })
    onTestFinished(() => void kubelet.kill())

    const facts = await readHostFacts(fakeRoot(program('systemctl', `echo ${kubelet.pid}`)), ['noProxy'])

    expect(facts).toEqual({ noProxy: '.internal' })
  })

  test('a name whose DNS server is silent resolves to nothing', async () => {
    const files = {
      '/etc/hosts': '',
      '/etc/nsswitch.conf': 'hosts: dns\n',
      '/etc/resolv.conf': 'nameserver 127.0.0.1\n',
    }
    const listen = `require('dgram').createSocket('udp4').bind(53, '127.0.0.1'); setTimeout(process.exit, 7000)`
    const setup = `${process.execPath} -e "${listen}" >/dev/null 2>&1 &
for _ in $(seq 50); do ss -Hlun | grep -q :53 && break; sleep 0.1; done`

    const facts = await readHostFacts(fakeRoot({ ...worker, ...files }, setup), ['serverAddresses'])

    expect(facts.serverAddresses).toEqual([])
  })

  test('a hung systemd leaves only its own facts unknown', async () => {
    const facts = await readHostFacts(fakeRoot({ ...master, ...program('systemctl', 'sleep 60') }))

    expect(unknownAmong(facts)).toEqual(['kubeletVersion', 'noProxy', 'balancer', 'gateway', 'waiting'])
    expect(facts.nodeName).toBe('a')
    expect(() => facts.balancer).toThrow(/"balancer" on a: .*did not finish/)
  })

  test.each([
    ['ss', ['ports']],
    ['kubelet', ['kubeletVersion']],
    ['systemctl', ['noProxy', 'balancer', 'gateway', 'waiting']],
    ['ls', ['stopped', 'cniFiles']],
    ['getent', ['serverAddresses']],
    ['date', ['expiring', 'expired', 'backupAgeMs', 'newestBackupAgeMs']],
  ])('if %s fails, %s is unknown', async (name, expected) => {
    expect(unknownAmong(await readHostFacts(fakeRoot({ ...worker, ...failing(name) })))).toEqual(expected)
  })

  test('a master whose files cannot be read is never taken for a fresh host', async () => {
    const host = fakeRoot(
      { ...master, ...failing('find') },
      unreadable('/etc/kubernetes/manifests/kube-apiserver.yaml'),
    )
    const facts = await readHostFacts(host)
    const withoutApi = { observe: () => Promise.reject(new Error('down')), hostOf: () => host }

    expect(() => isForeign('a', facts, undefined)).toThrow(UnknownFactError)
    expect(() => stateOf({ name: 'a', facts, texts: new Map() }, { former: { files: [] } })).toThrow(
      UnknownFactError,
    )
    await expect(observeHosts(withoutApi, [{ name: 'a' }])).rejects.toThrow(UnknownFactError)
    await expect(unlistedEtcdHosts([host], { statuses: [] })).rejects.toThrow(UnknownFactError)
  })

  test('a worker with an unknown fact has no checksum', async () => {
    const facts = await readHostFacts(fakeRoot({ ...worker, ...failing('kubelet') }))
    Object.assign(facts, { settings: { role: 'node', node: 'a' }, waiting: {} })

    expect(() => workerConfig(facts)).toThrow(UnknownFactError)
  })

  test('a file is missing, empty or unreadable, and these differ', async () => {
    const host = fakeRoot({ '/etc/empty': '' }, unreadable('/etc/bad'))
    const found = await readFiles(host, ['/etc/missing', '/etc/empty'])

    expect([found.get('/etc/missing'), found.get('/etc/empty')]).toEqual([undefined, ''])
    await expect(readFiles(host, ['/etc/bad', '/etc/empty'])).rejects.toThrow(/Invalid argument/)
  })

  test('a new host is examined, and keeps no file of that', async () => {
    const host = fakeRoot(
      { '/var/lib/etcd/member/wal': '', '/var/lib/containerd/x': '' },
      'nft add table ip mine',
    )
    const found = await examineHost(host, role)

    expect(found).toMatchObject({
      clockSkewMs: 0,
      installed: [],
      routes: ['10.9.0.0/16'],
      hasEtcdData: true,
      hasForeignRuntime: true,
    })
    expect(found.firewall).toContain('table ip mine')
    expect(Math.min(found.syncMs, found.processors, found.memoryMib)).toBeGreaterThan(0)
    expect((await host.run(['ls', '-A', '/var/lib'])).stdout).toBe('containerd\netcd\n')
  })

  test.each([
    ['/etc/kubernetes/manifests/', false],
    ['/srv/pods', true],
  ])('with staticPodPath %s, a kubelet ignores the manifests: %s', async (path, ignoresManifests) => {
    const config = {
      '/var/lib/kubelet/config.yaml': `kind: KubeletConfiguration\nstaticPodPath: "${path}"\n`,
    }

    expect(await examineHost(fakeRoot({ ...worker, ...config }), role)).toMatchObject({
      ignoresManifests,
      installed: ['1.36.1', '1.36.1'],
    })
  })

  test.each(['ss', 'ip', 'nft', 'dd', 'kubeadm'])('a host on which %s fails does not pass', async (name) => {
    const { [`/usr/local/sbin/${name}`]: script = '' } = failing(name)
    // The fake root itself needs `ip`.
    const host = fakeRoot(
      { '/etc/broken': script },
      `mount -n --bind /etc/broken $(command -v ${name} || { touch /usr/local/bin/${name}; echo /usr/local/bin/${name}; })`,
    )

    await expect(examineHost(host, role)).rejects.toThrow(/Cannot read .* on a: .*Input\/output error/s)
  })

  test.each([
    ['crashes on the first master', 'kill -SEGV $$', 'master', 'name-endpoint', true],
    ['crashes on a future master', 'kill -SEGV $$', 'master', 'add-members', true],
    ['crashes on a worker', 'kill -SEGV $$', 'node', 'join-hosts', false],
    ['works', '', 'master', 'add-members', false],
  ])('an nft that %s', async (_, script, role, action, isRefused) => {
    const host = fakeRoot({ ...worker, ...program('nft', script) })
    const node = { name: 'a', address: '10.0.0.1' }
    const { cluster } = declarationWith('a')
    const observed = { nodes: [node], endpoint: { name: 'api.shop' }, configMaps: { 'kube-proxy': {} } }

    const problems = await newHostPreflight(
      { hostOf: () => host } as never,
      { ...cluster, spec: { ...cluster.spec, hosts: [{ ...node, role }] } } as never,
      { observed, facts: new Map([['a', { files: ['kubelet.conf'], manifests: [] }]]) } as never,
      [{ action, nodes: ['a'] }] as never,
    )

    expect(/^error a: a has an nft that crashes/m.test(said(problems))).toBe(isRefused)
  })

  test('a kernel without iptables has no such rules', async () => {
    const host = fakeRoot(failing('iptables', 'Table does not exist (do you need to insmod?)'))

    expect((await examineHost(host, role)).firewall).toBe('')
  })
})
