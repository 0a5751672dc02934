import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { killMachine } from '../../src/clouds/local/machine.ts'
import { type Home, resolveHome } from '../../src/system/home.ts'
import { startHosts, stopHosts, type TestHost } from './support/ssh-hosts.ts'
import { eventually } from './support/wait.ts'

const execute = promisify(execFile)

let home: Home
let mine: string
let hosts: TestHost[]
/** Masters share it. */
let shared: string

beforeAll(async () => {
  const dir = await mkdtemp(join(tmpdir(), 'hf-hosts-'))
  home = { ...resolveHome({ HOLDFAST_HOME: dir }), cache: resolveHome().cache }
  mine = await mkdtemp(join(tmpdir(), 'hf-laptop-'))
  hosts = await startHosts({ names: ['host-a', 'host-b', 'host-c'], home })
  shared = `${hosts[0]?.address.replace(/\d+$/, '100')}`
})

afterAll(async () => {
  if (home) await stopHosts(home)
  for (const folder of [home?.dir, mine]) if (folder) await rm(folder, { recursive: true, force: true })
})

async function holdfast(...words: string[]): Promise<string> {
  return (await start(words)).stdout
}

/** `killAt`: ends the command as soon as it says this. */
function start(words: string[], killAt?: string) {
  const env = {
    ...process.env,
    HOLDFAST_HOME: mine,
    HOLDFAST_CACHE: home.cache,
    KUBECONFIG: join(mine, 'config'),
  }
  const options = { env, timeout: 280_000, maxBuffer: 2 ** 26 }
  const running = execute(join(import.meta.dirname, '../../holdfast'), words, options)
  running.child.stderr?.on('data', (text) => {
    if (killAt && String(text).includes(killAt)) running.child.kill('SIGKILL')
  })
  return running
}

/** Removes containerd and Kubernetes, so that only systemd and sshd are left. */
const makeBare = `
systemctl disable --now containerd kubelet
rm -rf /var/lib/containerd /etc/containerd /usr/lib/systemd/system/containerd.service
rm -rf /usr/lib/systemd/system/kubelet.service*
for name in containerd containerd-shim-runc-v2 ctr kubeadm kubectl kubelet runc; do rm /usr/bin/$name; done
systemctl daemon-reload`

test('three masters are created over SSH, one of them on a host that has nothing but systemd and sshd', async () => {
  await hosts[2]?.host.run(['sh', '-c', makeBare])
  const list = hosts.map(({ name, ssh }) => ({ name, role: 'master', ...ssh }))
  const file = join(mine, 'farm.yaml')
  const spec = { cloud: 'hosts', hosts: list, balancer: { kind: 'vip', address: shared } }
  const cluster = { apiVersion: 'holdfast.dev/v1', kind: 'Cluster', metadata: { name: 'farm' }, spec }
  await writeFile(file, JSON.stringify(cluster))

  expect(await holdfast('host', 'check', '-f', file, '--accept-new-host-keys')).toContain('can be used')
  expect(await holdfast('create', '-f', file, '--accept-new-host-keys')).toMatch(
    /host-c: containerd, kubelet/,
  )
  await holdfast('update', 'cluster', 'farm', '--yes')

  expect(await holdfast('validate', 'cluster', 'farm', '--wait', '1m')).toContain('Cluster farm works')
  const ready = await holdfast('kubectl', '--name', 'farm', 'get', 'nodes', '--no-headers')
  expect(ready.match(/ Ready +control-plane /g)).toHaveLength(3)

  await kubectl('create', 'secret', 'generic', 'x', '--from-literal=word=rumpelstiltskin')
  const stored = await hosts[1]?.host.run(['sh', '-c', readSecret])
  expect(stored?.stdout).toContain('k8s:enc:secretbox:v1:')
  expect(stored?.stdout).not.toContain('rumpelstiltskin')
  const read = await kubectl('get', 'secret', 'x', '-o', 'jsonpath={.data.word}')
  expect(Buffer.from(read, 'base64').toString()).toBe('rumpelstiltskin')
})

test('the bare host got the settings of a real machine, not those of a container', async () => {
  const onBare = async (...command: [string, ...string[]]) => (await hosts[2]?.host.run(command))?.stdout
  const { status } = JSON.parse(await kubectl('get', 'node', 'host-c', '-o', 'json'))
  const keptKib = Number.parseInt(status.capacity.memory, 10) - Number.parseInt(status.allocatable.memory, 10)

  expect(status.allocatable.cpu).toBe(`${status.capacity.cpu * 1000 - 100}m`)
  expect(keptKib).toBeGreaterThan(400 * 1024)
  expect(await onBare('sysctl', '-n', 'net.ipv4.conf.all.route_localnet')).toBe('0\n')
  expect(await onBare('/opt/holdfast/bin/containerd', 'config', 'dump')).toContain('disable_apparmor = false')
})

const readSecret = `
pki=/etc/kubernetes/pki/etcd
nsenter --target "$(pgrep -o -x etcd)" --mount -- etcdctl --endpoints=https://127.0.0.1:2379 --cacert=$pki/ca.crt \\
  --cert=$pki/healthcheck-client.crt --key=$pki/healthcheck-client.key get /registry/secrets/default/x`
const kubectl = (...words: string[]) => holdfast('kubectl', '--name', 'farm', ...words)
/** On a busy host, single requests fail. */
const addConfigMap = (name: string) =>
  eventually(`there is ${name}`, 60_000, async () => {
    await kubectl('create', 'configmap', name).catch(() => {})
    await kubectl('get', 'configmap', name)
  })

test('the address that masters share moves to another one, and only one has it', async () => {
  const holders = async () => {
    const addresses = hosts.map(({ host }) => host.run(['ip', '-o', '-4', 'address']))
    return (await Promise.all(addresses)).flatMap(({ stdout }, at) =>
      stdout.includes(` ${shared}/`) ? (hosts[at] ?? []) : [],
    )
  }
  const before = await holders()
  expect(before).toHaveLength(1)

  await before[0]?.host.run(['systemctl', 'stop', 'holdfast-gateway'])

  await eventually('another master has the address', 10_000, async () => {
    const [now, ...others] = (await holders()).map(({ name }) => name)
    expect(others).toEqual([])
    expect(hosts.map(({ name }) => name).filter((name) => name !== before[0]?.name)).toContain(now)
  })
  expect(await kubectl('cluster-info')).toContain(`https://${shared}:6443`)
  await before[0]?.host.run(['systemctl', 'start', 'holdfast-gateway'])
})

test('a backup replaces the data of all masters, although the command is killed', async () => {
  await addConfigMap('early')
  const [{ id }] = JSON.parse(await holdfast('etcd', 'backup', 'now', 'farm', '-o', 'json'))
  await addConfigMap('late')
  const words = ['etcd', 'restore', id, '--name', 'farm', '--yes']
  await expect(start(words, 'Start the control planes')).rejects.toMatchObject({ signal: 'SIGKILL' })

  await holdfast(...words)

  const names = await kubectl('get', 'configmaps', '-o', 'name')
  expect(names).toContain('early')
  expect(names).not.toContain('late')
  const members = JSON.parse(await holdfast('etcd', 'status', 'farm', '-o', 'json'))
  expect(members.map(({ state }: { state: string }) => state).sort()).toEqual([
    'follower',
    'follower',
    'leader',
  ])
})

test('one of three masters is enough to recover, once the others are known to be gone', async () => {
  await addConfigMap('last')
  for (const { name, machine } of hosts) if (name !== 'host-a') await killMachine(home, machine)
  await expect(start(['recover', 'farm', '--yes'])).rejects.toMatchObject({
    code: 4,
    stderr: expect.stringContaining('--gone host-b,host-c'),
  })

  await holdfast('recover', 'farm', '--gone', 'host-b,host-c', '--yes')

  expect(await kubectl('get', 'configmaps', '-o', 'name')).toContain('last')
  expect(await holdfast('validate', 'cluster', 'farm')).toContain('Cluster farm works')
})
