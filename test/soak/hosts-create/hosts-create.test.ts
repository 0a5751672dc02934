import { join } from 'node:path'
import { expect, test } from 'vitest'
import { assetContext, obtainProbe } from '../../../src/assets/resolve.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { silent } from '../../../src/base/events.ts'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import {
  call,
  ensure,
  get,
  isReady,
  patch,
  type Target,
  targetIn,
  targetOf,
} from '../../e2e/support/client.ts'
import { expectReporting, hostBed } from '../../e2e/support/host-bed.ts'
import {
  applicationAnswers,
  applicationName,
  applicationPolicies,
  deployApplication,
  type Stored,
} from '../../e2e/support/lived-in-application.ts'
import { expectConformance } from '../../e2e/support/operator.ts'
import { makeBare } from '../../e2e/support/plain-host.ts'
import { probeImage } from '../../e2e/support/probe.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'

const bed = hostBed('abc')
const { host } = bed
const holdfast = (...words: string[]): Promise<string> => bed.run(words)
/** Masters share it. */
const shared = (): string => bed.address(100)
let target: Target
let stored: Stored

test('three masters are created over SSH, one of them on a host that has nothing but systemd and sshd', async () => {
  await bed.hosts[2]?.host.run(['sh', '-c', makeBare])
  const list = bed.hosts.map(({ name, ssh }) => ({ name, role: 'master', ...ssh }))
  const spec = {
    cloud: 'hosts',
    hosts: list,
    balancer: { kind: 'vip', address: shared() },
    networking: { loadBalancerCidr: `${bed.address(192)}/28` },
  }
  const file = await bed.declare(spec)

  expect(await holdfast('host', 'check', '-f', file, '--accept-new-host-keys')).toContain('can be used')
  expect(await holdfast('create', '-f', file, '--accept-new-host-keys')).toMatch(
    /host-c: containerd, kubelet/,
  )
  await holdfast('update', 'cluster', 'farm', '--yes')

  for (const one of bed.hosts)
    expect(await sh(one, 'PATH=$PATH:/opt/holdfast/bin ctr --namespace k8s.io images list -q')).toContain(
      'holdfast.dev/busybox',
    )
  expect(await holdfast('validate', 'cluster', 'farm', '--wait', '1m')).toContain('Cluster farm is ready')
  const ready = await holdfast('kubectl', '--name', 'farm', 'get', 'nodes', '--no-headers')
  expect(ready.match(/ Ready +control-plane /g)).toHaveLength(3)

  await kubectl('create', 'secret', 'generic', 'x', '--from-literal=word=rumpelstiltskin')
  const inEtcd = await withEtcdctl(host('b'), 'etcdctl get /registry/secrets/default/x')
  expect(inEtcd).toContain('k8s:enc:secretbox:v1:')
  expect(inEtcd).not.toContain('rumpelstiltskin')
  const read = await kubectl('get', 'secret', 'x', '-o', 'jsonpath={.data.word}')
  expect(Buffer.from(read, 'base64').toString()).toBe('rumpelstiltskin')
})

test('the bare host got the settings of a real machine, not those of a container', async () => {
  const onBare = async (...command: [string, ...string[]]) => (await bed.hosts[2]?.host.run(command))?.stdout
  const { status } = JSON.parse(await kubectl('get', 'node', 'host-c', '-o', 'json'))
  const keptKib = Number.parseInt(status.capacity.memory, 10) - Number.parseInt(status.allocatable.memory, 10)

  expect(status.allocatable.cpu).toBe(`${status.capacity.cpu * 1000 - 100}m`)
  expect(keptKib).toBeGreaterThan(400 * 1024)
  expect(await onBare('sysctl', '-n', 'net.ipv4.conf.all.route_localnet')).toBe('0\n')
  expect(await onBare('/opt/holdfast/bin/containerd', 'config', 'dump')).toContain('disable_apparmor = false')
})

const kubectl = (...words: string[]) => holdfast('kubectl', '--name', 'farm', ...words)
/** On a busy host, single requests fail. */
const addConfigMap = (name: string) =>
  eventually(`there is ${name}`, 60_000, async () => {
    await kubectl('create', 'configmap', name).catch(() => {})
    await kubectl('get', 'configmap', name)
  })

async function loadProbe(): Promise<void> {
  const probe = await obtainProbe(await assetContext({ cache: bed.home.cache, report: silent }))
  await holdfast('load', 'image', join(`${probe?.dir}`, 'probe.tar'), '--name', 'farm')
}

test('an application gets storage, an address and metrics, and its NetworkPolicy is enforced', async () => {
  await loadProbe()
  target = {
    ...targetIn(await host('a').host.readFile('/etc/kubernetes/admin.conf')),
    server: `https://${shared()}:6443`,
  }

  stored = await deployApplication(target)

  await applicationAnswers(stored)
  await eventually('there are metrics', 180_000, () => kubectl('top', 'nodes'), 3_000)
  const policy = `${applicationPolicies}/${applicationName}`
  const ask = () =>
    kubectl('exec', '--namespace=shop', 'shop-0', '--', '/probe', 'get', `http://${other}:8080/order`, '2s')
  const other = await kubectl('get', 'pod', '--namespace=shop', 'shop-1', '--output=jsonpath={.status.podIP}')
  await ask()
  await patch(target, policy, { spec: { ingress: [{ ports: [{ port: 1 }] }] } })
  await eventually('the port is closed', 20_000, () => expect(ask()).rejects.toThrow())
  await patch(target, policy, { spec: { ingress: [{ ports: [{ port: 8080 }] }] } })
  await eventually('the port is open', 20_000, ask)
})

test('the pods of CoreDNS are on two hosts, and every step of the smoke test passes', async () => {
  const list = ['get', 'pods', '--namespace=kube-system', '--selector=k8s-app=kube-dns']
  const hosts = await kubectl(...list, '--output=jsonpath={.items[*].spec.nodeName}')
  expect(new Set(hosts.split(' ')).size).toBe(2)

  const { checks } = JSON.parse(await holdfast('validate', 'cluster', 'farm', '--wait', '1m', '-o', 'json'))

  const steps = checks.filter(({ name }) => name.startsWith('trial-'))
  expect(steps.map(({ note, reason }) => note && reason)).toEqual(Array(7).fill(undefined))
})

test('a pod that asks for the ports of etcd does not get them, and is reported', async () => {
  const ports = [2379, 2380, 12379].map((hostPort) => ({ containerPort: 8080, hostPort }))
  await ensure(target, '/api/v1/namespaces/default/pods', {
    metadata: { name: 'store' },
    spec: {
      nodeName: 'host-b',
      tolerations: [{ operator: 'Exists' }],
      containers: [{ name: 'store', image: probeImage, imagePullPolicy: 'Never', ports }],
    },
  })
  const reachesPod = (port: number) =>
    fetch(`http://${host('b').address}:${port}/`, { signal: AbortSignal.timeout(3_000) }).then(
      ({ ok }) => ok,
      () => false,
    )

  await eventually('its other port works', 60_000, async () => expect(await reachesPod(12379)).toBe(true))

  expect(await Promise.all([2379, 2380].map(reachesPod))).toEqual([false, false])
  expect((await bed.start(['validate', 'cluster', 'farm', '--quick'])).said).toContain(
    'default/store has hostPort 2379 on host-b',
  )
  await kubectl('delete', 'pod', 'store', '--now')
})

test('agents take backups and renew certificates automatically', async () => {
  const admin = () =>
    sh(host('b'), 'kubeadm certs check-expiration --config /root/short.yaml | grep ^scheduler.conf')
  const short = {
    apiVersion: 'kubeadm.k8s.io/v1beta4',
    kind: 'ClusterConfiguration',
    kubernetesVersion: kubernetes.defaultVersion,
    certificateValidityPeriod: '48h',
  }
  await host('b').host.writeFile('/root/short.yaml', JSON.stringify(short))

  await sh(host('b'), 'kubeadm certs renew scheduler.conf --config /root/short.yaml')

  await eventually(
    'it lasts a year again',
    120_000,
    async () => expect(await admin()).toMatch(/ 36\dd /),
    3_000,
  )
  await eventually(
    'a master has a backup',
    120_000,
    async () =>
      expect(JSON.parse(await holdfast('backup', 'list', 'farm', '-o', 'json'))).toContainEqual(
        expect.objectContaining({
          manual: false,
          onMaster: expect.any(String),
          encrypted: expect.anything(),
        }),
      ),
    3_000,
  )
})

test('the cloud and the control plane keep their contracts', () => expectConformance(bed.computer, 'farm'))

test('the address that masters share moves to another one, and only one has it', async () => {
  const holders = async () => {
    const addresses = bed.hosts.map(({ host }) => host.run(['ip', '-o', '-4', 'address']))
    return (await Promise.all(addresses)).flatMap(({ stdout }, at) =>
      stdout.includes(` ${shared()}/`) ? (bed.hosts[at] ?? []) : [],
    )
  }
  const before = await holders()
  expect(before).toHaveLength(1)

  await before[0]?.host.run(['systemctl', 'stop', 'holdfast-gateway'])

  await eventually('another master has the address', 10_000, async () => {
    const [now, ...others] = (await holders()).map(({ name }) => name)
    expect(others).toEqual([])
    expect(bed.hosts.map(({ name }) => name).filter((name) => name !== before[0]?.name)).toContain(now)
  })
  expect(await kubectl('cluster-info')).toContain(`https://${shared()}:6443`)
  await before[0]?.host.run(['systemctl', 'start', 'holdfast-gateway'])
})

test('a backup replaces the data of all masters, although the command is killed', async () => {
  await addConfigMap('early')
  const [{ id }] = JSON.parse(await holdfast('backup', 'create', 'farm', '-o', 'json'))
  await addConfigMap('late')
  const words = ['etcd', 'restore', id, '--name', 'farm', '--yes']
  await bed.killAt(words, 'Start the control planes')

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

test('the application answers after every host has restarted', async () => {
  await Promise.all(bed.hosts.map((one) => restartHost(bed.home, one)))

  await expectReporting(target)
  await eventually('it answers', 180_000, () => applicationAnswers(stored), 1_000)
  await holdfast('validate', 'cluster', 'farm', '--quick', '--wait', '3m')
})

test('one of three masters is enough to recover, once the others are known to be gone', async () => {
  await addConfigMap('last')
  for (const { name, machine } of bed.hosts) if (name !== 'host-a') await killMachine(bed.home, machine)
  expect(await bed.start(['recover', 'farm', '--yes'])).toMatchObject({
    code: 4,
    said: expect.stringContaining('--gone host-b,host-c'),
  })

  // All replicas of a workload may have been on the lost hosts.
  await holdfast('recover', 'farm', '--gone', 'host-b,host-c', '--validation-timeout=0', '--yes')

  expect(await kubectl('get', 'configmaps', '-o', 'name')).toContain('last')
  expect(await bed.start(['validate', 'cluster', 'farm', '--quick'])).toMatchObject({
    code: 3,
    said: expect.stringMatching(/Masters are ready +yes +host-a\n/),
  })
})

test('after all hosts are lost, `restore` creates the cluster on new ones from another workstation', async () => {
  await holdfast('export', 'kubeconfig', 'farm')
  const leaked = { ...targetOf('farm', join(bed.computer, 'config')), server: target.server }
  await get(leaked, '/api/v1/nodes')
  const [{ id }] = JSON.parse(await holdfast('backup', 'create', 'farm', '-o', 'json'))
  await holdfast('certs', 'revoke-kubeconfigs', 'farm')
  await holdfast('backup', 'create', 'farm')
  const lost = bed.computer
  await bed.replaceHosts('abc')
  bed.computer = await bed.newFolder()

  await holdfast(
    'restore',
    join(lost, 'backups'),
    `--key=${join(lost, 'backup.key')}`,
    `--backup=${id}`,
    '--accept-new-host-keys',
    // The new hosts get the application's image only afterwards.
    '--validation-timeout=0',
    '--yes',
  )

  expect((await call(leaked, 'GET', '/api/v1/nodes')).status).toBe(403)
  const { data } = await get<{ data: { word: string } }>(target, '/api/v1/namespaces/default/secrets/x')
  expect(Buffer.from(data.word, 'base64').toString()).toBe('rumpelstiltskin')
  await expectReporting(target)
  await loadProbe()
  await eventually('the claims are named', 60_000, async () =>
    expect((await bed.start(['validate', 'cluster', 'farm', '--quick'])).said).toMatch(
      /the data of .*shop\/files-shop-0/,
    ),
  )
  expect(await kubectl('get', 'events', '--namespace=shop')).toContain('DataLost')
  await deployApplication(target)
})

test('`release` removes the agent, and pods have their network after a restart', async () => {
  await holdfast('host', 'release', 'farm', '--yes')
  await restartHost(bed.home, host('a'))

  await expectReporting(target)
  await sh(host('a'), '[ ! -e /opt/holdfast/agent.cjs ]; systemctl is-active holdfast-pod-network')
  await ensure(target, '/api/v1/namespaces/default/pods', {
    metadata: { name: 'later' },
    spec: { containers: [{ name: 'one', image: 'registry.k8s.io/pause:3.10.2' }] },
  })
  await eventually('a new pod runs', 90_000, async () =>
    expect(isReady(await get(target, '/api/v1/namespaces/default/pods/later'))).toBe(true),
  )
})
