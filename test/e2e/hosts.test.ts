import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, expect, test } from 'vitest'
import { kubernetes } from '../../src/base/constants.ts'
import type { Problem } from '../../src/base/errors.ts'
import { initPid, killMachine } from '../../src/clouds/local/machine/machine.ts'
import type { DrillReport } from '../../src/features/drills/drill.ts'
import { hasHealed } from '../../src/features/drills/verdict.ts'
import { editConfiguration, kubectl, sh, stateOf } from './support/administrator.ts'
import {
  call,
  ensure,
  get,
  isReady,
  type KubeList,
  nodes,
  type Pod,
  type Target,
  targetIn,
} from './support/client.ts'
import { companyCluster, encryptionFlag } from './support/company-cluster.ts'
import { checksumOfKeys, createObjects, everyObject } from './support/every-object.ts'
import { convertTo, expectReporting, hostBed, watchForOutage } from './support/host-bed.ts'
import { expectMasterVerdict } from './support/inspector.ts'
import { makeOlder, olderVersion } from './support/older-version.ts'
import { runAt, type Said } from './support/operator.ts'
import { isSoak } from './support/place.ts'
import { agentKb, masterRole, mastersOf, untilMasters } from './support/pool.ts'
import { restartHost } from './support/ssh-hosts.ts'
import { eventually } from './support/wait.ts'
import { startWriter } from './support/writer.ts'

const soak = test.runIf(isSoak)

/** One master and three workers that kubeadm set up, on hosts that Holdfast did not create. */
const bed = hostBed('abcd')
const { start, run, host } = bed
/** An administrator's kubeconfig from before Holdfast came. */
let old: Target
/** Another operator's computer. */
let theirs: string

beforeAll(async () => {
  theirs = await bed.newFolder()
  old = targetIn(await companyCluster(bed.hosts, bed.address(100)))
  await ensure(old, '/apis/apps/v1/namespaces/default/deployments', workload)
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

const webPods = async () => {
  const { items } = await get<KubeList<Pod>>(old, '/api/v1/namespaces/default/pods?labelSelector=app%3Dweb')
  return items.map(({ metadata }) => metadata.uid).sort()
}

const taintedIn = async (target: Target) =>
  (await nodes(target))
    .filter(({ spec }) => spec.taints?.some(({ key }) => key === masterRole))
    .map(({ metadata }) => metadata.name)
    .sort()

const throughB = (): Target => ({ ...old, server: `https://${host('b').address}:6443` })

test('adopting a cluster changes nothing on its hosts', async () => {
  const before = await stateOf(host('a'), bed.hosts)
  const words = [...bed.adoption(), ...[...'bc'].map((one) => `--host=host-${one}=${host(one).address}`)]

  const said = await run(words)
  expect(await runAt(theirs, words)).toMatchObject({ code: 0 })

  expect(said).toContain('holdfast convert shop --masters host-a,host-b,host-c')
  expect(await stateOf(host('a'), bed.hosts)).toEqual(before)
})

test('one master becomes three, although the command is killed, and clients of the old address notice nothing', async () => {
  const [first, third] = [host('a'), host('c')]
  await createObjects(first)
  const objects = await everyObject(old)
  const keys = await checksumOfKeys(first)
  const pods = await webPods()
  const expectNoOutage = await watchForOutage(old)
  const words = convertTo('abc')
  await bed.killAt(words, 'replicating data to host-c')

  let other: Promise<Said> | undefined
  const { code, said } = await start(words, (line) => {
    if (line.includes('✓ Plan the steps')) other ??= runAt(theirs, convertTo('a'))
  })
  expect(code, said).toBe(0)
  expect(await other).toMatchObject({
    code: 4,
    said: expect.stringContaining('shop is locked by'),
  })

  await expectNoOutage()
  expect(await mastersOf(old)).toEqual(['host-a', 'host-b', 'host-c'])
  expect(await taintedIn(old)).toEqual([])
  expect(await webPods()).toEqual(pods)
  // An apiserver that has just started refuses custom resources for a moment.
  await eventually('every object is as before', 20_000, async () => {
    const now = await everyObject(old)
    const changed = [...objects].filter(([name, what]) => now.get(name) !== what)
    expect(changed.map(([name, what]) => `${name}: ${what}, now ${now.get(name)}`).join('\n')).toBe('')
  })
  expect(await checksumOfKeys(third)).toBe(keys)
  expect(await run(['validate', 'cluster', 'shop', '--wait', '2m'])).toMatch(
    /other nodes +yes[\s\S]*shop is ready/,
  )
})

test('with a read-only kubeconfig, inspect finds that any master can fail', () =>
  expectMasterVerdict(old, 'yes'))

test('every master has the patches of the first, and reads its Secrets', async () => {
  for (const master of [...'abc'].map(host)) {
    const own = ['--server=https://127.0.0.1:6443', `--tls-server-name=${bed.address(100)}`]
    expect(
      await kubectl(master, ...own, 'get', 'secret', 'kept', '--namespace=kept', '--output=name'),
    ).toContain('kept')
    await sh(
      master,
      'pgrep -f -- "kube-[c]ontroller-manager.*gc-threshold=10" && pgrep -f "kube-[s]cheduler.*/srv/scheduler"',
    )
  }
})

test('validate reports a member that hangs; in the soak, watches through its apiserver are cut', async () => {
  const signal = (name: string) => sh(host('c'), `pkill -${name} -x etcd`)
  const path = '/api/v1/namespaces/kept/secrets?watch=1&timeoutSeconds=60'
  let cut = 0
  const watches = isSoak ? 30 : 0
  for (let count = 0; count < watches; count++) {
    call(throughB(), 'GET', path, undefined, 90_000).catch(() => cut++)
    await sleep(50)
  }
  await signal('STOP')
  const began = performance.now()

  const { code, said } = await start(['validate', 'cluster', 'shop', '--quick'])

  console.log(`validate took ${Math.round(performance.now() - began)} ms`)
  if (isSoak) {
    await eventually('watches are cut', 40_000, async () => expect(cut).toBeGreaterThan(0))
    expect(cut).toBeLessThan(watches)
  }
  await signal('CONT')
  expect(code).not.toBe(0)
  expect(said).toMatch(/All etcd members are voters.*host-c/)
})

test("a backup is encrypted, and leaves an application's own etcd alone", async () => {
  const [{ id, encrypted }] = JSON.parse(await run(['etcd', 'backup', 'now', 'shop', '--output=json']))

  expect(encrypted).toBeDefined()
  expect(await run(['etcd', 'backups', 'shop'])).toContain(id)
  const restarts = '--output=jsonpath={.status.containerStatuses[0].restartCount}'
  expect(await kubectl(host('a'), 'get', 'pod', 'own-etcd', restarts)).toBe('0')
})

test('agents stay small', async () => {
  for (const one of bed.hosts) {
    const residentKb = await agentKb(one)
    console.log(`the agent of ${one.name} uses ${residentKb} kB`)
    expect(residentKb).toBeLessThan(90_000)
  }
})

// The cases of the soak need host-c as a master and host-d as a worker.
test.skipIf(isSoak)('a spare replaces a failed master, with its patches and its encryption key', async () => {
  const [{ cluster: declared }] = JSON.parse(await run(['get', 'cluster', 'shop', '--output=json']))
  const file = join(bed.computer, 'shop.yaml')
  await writeFile(
    file,
    JSON.stringify({ ...declared, spec: { ...declared.spec, repair: { after: '30s', boot: '30s' } } }),
  )
  await run(['replace', '-f', file])
  await run(['host', 'convert', 'shop', '--spares=host-d', '--yes'])
  await expectMasterVerdict(old, 'yes')
  const writer = await startWriter(old, 10_000)

  await killMachine(bed.home, host('c').machine)
  await untilMasters(old, [...'abd'].map(host))

  expect((await writer.stop()).lost).toEqual([])
  const own = ['--server=https://127.0.0.1:6443', `--tls-server-name=${bed.address(100)}`]
  await kubectl(host('d'), ...own, 'get', 'secret', 'kept', '--namespace=kept')
  await sh(host('d'), 'pgrep -f -- "kube-[c]ontroller-manager.*gc-threshold=10"')
})

soak('after every host has restarted, the old kubeconfig works and kubelets report', async () => {
  await Promise.all(bed.hosts.map((one) => restartHost(bed.home, one)))

  await expectReporting(old)
  await get(old, '/api/v1/namespaces/kept/secrets/kept')
  await run(['validate', 'cluster', 'shop', '--quick', '--wait', '3m'])
})

soak('components stop, even if kubelet restarts, but none that a quorum needs', async () => {
  const component = (...words: string[]) => ['component', ...words, '--name', 'shop']
  await run(component('stop', 'kube-scheduler', '--on', 'host-c'))
  await run(component('stop', 'kubelet', '--on', 'host-d'))
  const isRunning = (index: number, program: string) =>
    bed.hosts[index]?.host.run(['pgrep', '-x', program]).then(
      () => true,
      () => false,
    )
  await bed.hosts[2]?.host.run(['systemctl', 'restart', 'kubelet'])
  await bed.hosts[3]?.host.run(['systemctl', 'start', 'kubelet'])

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
    const pids = await Promise.all(bed.hosts.map(({ machine }) => initPid(machine)))
    const found = bed.hosts.find((_, index) => !pids[index])
    if (!found) throw new Error('all hosts run')
    return found
  })
  // Other hosts would boot by themselves.
  await restartHost(bed.home, down)
  const { said } = await drill

  expect(said).toContain('verdict')
  const report = JSON.parse(said.slice(said.indexOf('\n{'))) as DrillReport
  expect(hasHealed(report.verdict, report.fullStrengthMs), said).toBe(true)
  expect(report.verdict.longestGapMs).toBeLessThan(10_000)
})

soak('the cluster survives its first master, and a worker replaces it', async () => {
  await killMachine(bed.home, host('a').machine)
  const target = throughB()
  await eventually('the API works without it', 30_000, () =>
    ensure(target, '/api/v1/namespaces/default/configmaps', { metadata: { name: 'after' } }),
  )

  expect(await start(['host', 'replace', 'host-a', 'host-x', '--yes'])).toMatchObject({ code: 2 })
  expect(await run(['host', 'replace', 'host-a', 'host-d'])).toMatch(/host-d.*host host-a: it is lost/s)
  await run(['convert', 'shop', '--masters', 'host-b,host-c,host-d', '--yes'])

  expect(await mastersOf(target)).toEqual(['host-a', 'host-b', 'host-c', 'host-d'])
  await eventually('its node is not ready any more', 90_000, async () => {
    const ready = (await nodes(target)).filter(isReady).map(({ metadata }) => metadata.name)
    expect(ready.sort()).toEqual(['host-b', 'host-c', 'host-d'])
  })
})

soak('a master that comes back becomes a worker, and three masters become one', async () => {
  await restartHost(bed.home, host('a'))
  const target = throughB()
  const expectNoOutage = await watchForOutage(target)

  await run(['convert', 'shop', '--masters', 'host-b', '--yes'])

  await expectNoOutage()
  expect(await mastersOf(target)).toEqual(['host-b'])
  await eventually('all nodes are ready', 60_000, async () =>
    expect((await nodes(target)).filter(isReady)).toHaveLength(4),
  )
})

soak('a host leaves the cluster, and the others are upgraded', async () => {
  await run(['host', 'reset', 'host-a', '--yes'])
  await run(['host', 'reset', 'host-d', '--yes'])
  const target = throughB()
  // Only etcd's former data and its backups stay.
  const files =
    'find /etc/kubernetes /var/lib/holdfast -type f ! -path "*/etcd-2*" ! -path "*/etcd-backups/*" 2>/dev/null || :'
  const left = await bed.hosts[0]?.host.run(['sh', '-c', files])
  expect(left?.stdout).toBe('')
  await makeOlder([host('b'), host('c')])
  const versions = async () => (await nodes(target)).map(({ status }) => status.nodeInfo.kubeletVersion)
  await eventually('both nodes are older', 60_000, async () =>
    expect(await versions()).toEqual([`v${olderVersion}`, `v${olderVersion}`]),
  )

  const upgrade = ['upgrade', 'cluster', 'shop', '--yes']
  expect(await start(upgrade)).toMatchObject({ code: 2, said: expect.stringContaining(encryptionFlag.name) })
  await editConfiguration(host('b'), (one) => ({
    ...one,
    apiServer: { ...one.apiServer, extraArgs: [encryptionFlag] },
  }))

  await run(upgrade)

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
