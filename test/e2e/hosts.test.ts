import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { initPid, killMachine } from '../../src/clouds/local/machine.ts'
import { kubernetes } from '../../src/common/constants.ts'
import type { Problem } from '../../src/common/errors.ts'
import type { DrillReport } from '../../src/drills/index.ts'
import { hasHealed } from '../../src/drills/verdict.ts'
import { type Home, resolveHome } from '../../src/system/home.ts'
import {
  ensure,
  get,
  isReady,
  type KubeList,
  nodes,
  type Pod,
  type Target,
  targetIn,
} from './support/client.ts'
import { checksumOfKeys, createObjects, everyObject } from './support/every-object.ts'
import { kubeadmCluster } from './support/kubeadm-cluster.ts'
import { makeOlder, olderVersion } from './support/older-version.ts'
import { followAt, type OnLine, runAt, type Said } from './support/operator.ts'
import { isSoak } from './support/place.ts'
import { restartHost, startHosts, stopHosts, type TestHost } from './support/ssh-hosts.ts'
import { eventually } from './support/wait.ts'
import { startWriter, type Writes } from './support/writer.ts'

const soak = test.runIf(isSoak)

/** A cluster as kubeadm's documentation builds it: one master and three workers, on hosts that Holdfast did not create. */
let home: Home
let hosts: TestHost[]
/** An administrator's kubeconfig from before Holdfast came, with the master's own address. */
let old: Target
/** Homes of two operators, as if on two computers. */
let mine: string
let theirs: string

beforeAll(async () => {
  const dir = await mkdtemp(join(tmpdir(), 'hf-hosts-'))
  home = { ...resolveHome({ HOLDFAST_HOME: dir }), cache: resolveHome().cache }
  mine = await mkdtemp(join(tmpdir(), 'hf-laptop-'))
  theirs = await mkdtemp(join(tmpdir(), 'hf-laptop-'))
  hosts = await startHosts({ names: ['host-a', 'host-b', 'host-c', 'host-d'], home })
  old = targetIn(await kubeadmCluster(hosts))
  await ensure(old, '/apis/apps/v1/namespaces/default/deployments', workload)
})

afterAll(async () => {
  if (home) await stopHosts(home)
  for (const folder of [home?.dir, mine, theirs])
    if (folder) await rm(folder, { recursive: true, force: true })
})

const workload = {
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'web' },
  spec: {
    replicas: 4,
    selector: { matchLabels: { app: 'web' } },
    template: {
      metadata: { labels: { app: 'web' } },
      spec: { containers: [{ name: 'web', image: 'registry.k8s.io/pause:3.10.2' }] },
    },
  },
}

const start = (words: string[], onLine?: OnLine, computer = mine) => runAt(computer, words, { onLine })

async function run(words: string[]): Promise<string> {
  const { code, said } = await start(words)
  expect(code, said).toBe(0)
  return said
}

/** Ten requests a second have a second each. On a busy host, single ones may take longer; an outage costs more. */
function expectNoOutage({ lost, failed, longestGapMs }: Writes): void {
  expect(lost).toEqual([])
  expect(failed).toBeLessThanOrEqual(5)
  expect(longestGapMs).toBeLessThan(3_000)
}

const webPods = async () => {
  const { items } = await get<KubeList<Pod>>(old, '/api/v1/namespaces/default/pods?labelSelector=app%3Dweb')
  return items.map(({ metadata }) => metadata.uid).sort()
}

const role = 'node-role.kubernetes.io/control-plane'

const mastersOf = async (target: Target) =>
  (await nodes(target))
    .filter(({ metadata }) => role in (metadata.labels ?? {}))
    .map(({ metadata }) => metadata.name)
    .sort()

const taintedIn = async (target: Target) =>
  (await nodes(target))
    .filter(({ spec }) => spec.taints?.some(({ key }) => key === role))
    .map(({ metadata }) => metadata.name)
    .sort()

const stateOf = ({ host }: TestHost) =>
  host.run([
    'sh',
    '-c',
    'find /etc/kubernetes /etc/hosts /var/lib/kubelet/config.yaml -type f | sort | xargs sha256sum',
  ])

test('adopting a cluster changes nothing on its hosts', async () => {
  const [first] = hosts
  if (!first) throw new Error('no host')
  const before = await Promise.all(hosts.map(stateOf))
  const key = first.ssh.identityFile ?? ''

  const at = [
    'adopt',
    `admin@${first.address}`,
    '--name',
    'shop',
    '--identity',
    key,
    '--accept-new-host-keys',
  ]
  const said = await run(at)
  expect(await start(at, undefined, theirs)).toMatchObject({ code: 0 })

  expect(said).toContain('holdfast convert shop --masters host-a,host-b,host-c')
  expect(await Promise.all(hosts.map(stateOf))).toEqual(before)
})

test('one master becomes three, although the command is killed, and clients of the old address notice nothing', async () => {
  const [first, , third] = hosts
  if (!first || !third) throw new Error('no host')
  await createObjects(first)
  const objects = await everyObject(old)
  const keys = await checksumOfKeys(first)
  const pods = await webPods()
  const writer = await startWriter(old)
  const words = ['convert', 'shop', '--masters', 'host-a,host-b,host-c', '--yes']
  const killed = await followAt(mine, words, (line, kill) => {
    if (/host-c copies the data/.test(line)) kill()
  })
  expect(killed.code, killed.said).toBeNull()

  let other: Promise<Said> | undefined
  const { code, said } = await start(words, (line) => {
    if (line.includes('✓'))
      other ??= start(['convert', 'shop', '--masters', 'host-a', '--yes'], undefined, theirs)
  })
  expect(code, said).toBe(0)
  expect(await other).toMatchObject({
    code: 4,
    said: expect.stringContaining('Another operator changes shop'),
  })

  expectNoOutage(await writer.stop())
  expect(await mastersOf(old)).toEqual(['host-a', 'host-b', 'host-c'])
  expect(await taintedIn(old)).toEqual(['host-a', 'host-b', 'host-c'])
  expect(await webPods()).toEqual(pods)
  // An apiserver that has just started refuses custom resources for a moment.
  await eventually('every object is as before', 20_000, async () => {
    const now = await everyObject(old)
    const changed = [...objects].filter(([name, what]) => now.get(name) !== what)
    expect(changed.map(([name, what]) => `${name}: ${what}, now ${now.get(name)}`).join('\n')).toBe('')
  })
  expect(await checksumOfKeys(third)).toBe(keys)
  expect(await run(['validate', 'cluster', 'shop'])).toContain('works')
})

soak('components stop, also if kubelet restarts, but none that a quorum needs', async () => {
  const component = (...words: string[]) => ['component', ...words, '--name', 'shop']
  await run(component('stop', 'kube-scheduler', '--on', 'host-c'))
  await run(component('stop', 'kubelet', '--on', 'host-d'))
  const isRunning = (index: number, program: string) =>
    hosts[index]?.host.run(['pgrep', '-x', program]).then(
      () => true,
      () => false,
    )
  await hosts[2]?.host.run(['systemctl', 'restart', 'kubelet'])
  await hosts[3]?.host.run(['systemctl', 'start', 'kubelet'])

  const refused = await start(component('stop', 'etcd', '--on', 'host-a', '--on', 'host-b'))

  expect(refused).toMatchObject({ code: 1 })
  expect(refused.said).toContain('--force')
  expect([await isRunning(2, 'kube-scheduler'), await isRunning(3, 'kubelet')]).toEqual([false, false])
  expect(await run(component('start'))).toMatch(/host-c +kube-scheduler +ready/)
  expect([await isRunning(2, 'kube-scheduler'), await isRunning(3, 'kubelet')]).toEqual([true, true])
})

soak('a drill restarts the host of the etcd leader, and nothing is lost', async () => {
  const drill = start(['drill', 'kill-master', 'shop', '--leader', '--output', 'json'])
  const down = await eventually('a host is down', 60_000, async () => {
    const pids = await Promise.all(hosts.map(({ machine }) => initPid(machine)))
    const found = hosts.find((_, index) => !pids[index])
    if (!found) throw new Error('all hosts run')
    return found
  })
  // Other hosts would boot by themselves.
  await restartHost(home, down)
  const { said } = await drill

  expect(said).toContain('verdict')
  const report = JSON.parse(said.slice(said.indexOf('\n{'))) as DrillReport
  expect(hasHealed(report.verdict, report.fullStrengthMs), said).toBe(true)
  expect(report.verdict.longestGapMs).toBeLessThan(10_000)
})

soak('the cluster survives its first master, and a worker takes its place', async () => {
  const [first, second] = hosts
  if (!first || !second) throw new Error('no host')
  await killMachine(home, first.machine)
  const target = { ...old, server: `https://${second.address}:6443` }
  await eventually('the API works without it', 30_000, () =>
    ensure(target, '/api/v1/namespaces/default/configmaps', { metadata: { name: 'after' } }),
  )

  expect(await start(['host', 'replace', 'host-a', 'host-x', '--yes'])).toMatchObject({ code: 2 })
  expect(await run(['host', 'replace', 'host-a', 'host-d'])).toMatch(/host-d.*host host-a: it is lost/s)
  await run(['convert', 'shop', '--masters', 'host-b,host-c,host-d', '--yes'])

  expect(await mastersOf(target)).toEqual(['host-a', 'host-b', 'host-c', 'host-d'])
  // No worker is left, so the new master must keep running pods.
  expect(await taintedIn(target)).toEqual(['host-a', 'host-b', 'host-c'])
  await eventually('its node is not ready any more', 90_000, async () => {
    const ready = (await nodes(target)).filter(isReady).map(({ metadata }) => metadata.name)
    expect(ready.sort()).toEqual(['host-b', 'host-c', 'host-d'])
  })
})

soak('a master that comes back becomes a worker, and three masters become one', async () => {
  const [first, second] = hosts
  if (!first || !second) throw new Error('no host')
  await restartHost(home, first)
  const target = { ...old, server: `https://${second.address}:6443` }
  const writer = await startWriter(target)

  await run(['convert', 'shop', '--masters', 'host-b', '--yes'])

  expectNoOutage(await writer.stop())
  expect(await mastersOf(target)).toEqual(['host-b'])
  expect(await taintedIn(target)).toEqual(['host-b'])
  await eventually('all nodes are ready', 60_000, async () =>
    expect((await nodes(target)).filter(isReady)).toHaveLength(4),
  )
})

soak('a host leaves the cluster, and the others are upgraded', async () => {
  await run(['host', 'reset', 'host-a', '--yes'])
  await run(['host', 'reset', 'host-d', '--yes'])
  const [, second, third] = hosts
  if (!second || !third) throw new Error('no host')
  const target = { ...old, server: `https://${second.address}:6443` }
  // Only etcd's former data and its backups stay.
  const files =
    'find /etc/kubernetes /var/lib/holdfast -type f ! -path "*/etcd-2*" ! -path "*/etcd-backups/*" 2>/dev/null || :'
  const left = await hosts[0]?.host.run(['sh', '-c', files])
  expect(left?.stdout).toBe('')
  await makeOlder([second, third])
  const versions = async () => (await nodes(target)).map(({ status }) => status.nodeInfo.kubeletVersion)
  await eventually('both nodes are older', 60_000, async () =>
    expect(await versions()).toEqual([`v${olderVersion}`, `v${olderVersion}`]),
  )

  await run(['upgrade', 'cluster', 'shop', '--yes'])

  expect(await versions()).toEqual([`v${kubernetes.defaultVersion}`, `v${kubernetes.defaultVersion}`])
  // What `kubeadm upgrade` wrote is no obstacle to new masters. Only their number is wrong here.
  const plan = await start(['convert', 'shop', '--masters', 'host-b,host-c', '--output', 'json'])
  const problems: Problem[] = JSON.parse(plan.out).problems
  expect(problems.filter(({ severity }) => severity === 'error').map(({ path }) => path)).not.toContain(
    'nodes.host-b',
  )
  expect(plan.out).toContain('prepare-masters')
})

test('bad input changes nothing', async () => {
  const refused = await start(['convert', 'shop', '--masters', 'host-b,host-x', '--yes'])
  expect(refused).toMatchObject({ code: 2 })
  expect(refused.said).toContain('host-x')
})
