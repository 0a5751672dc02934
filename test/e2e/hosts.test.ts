import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { killMachine } from '../../src/clouds/local/machine/machine.ts'
import { kubectl, sh, stateOf } from './support/administrator.ts'
import { ensure, get, type KubeList, nodes, type Pod, type Target, targetIn } from './support/client.ts'
import { companyCluster } from './support/company-cluster.ts'
import { checksumOfKeys, createObjects, everyObject } from './support/every-object.ts'
import { convertTo, hostBed, watchForOutage } from './support/host-bed.ts'
import { expectMasterVerdict } from './support/inspector.ts'
import { runAt, type Said } from './support/operator.ts'
import { agentKb, masterRole, mastersOf, untilMasters } from './support/pool.ts'
import { eventually } from './support/wait.ts'
import { startWriter } from './support/writer.ts'

/** One master and three workers that kubeadm set up, on hosts that Holdfast did not create. */
const bed = hostBed('abcd')
const { start, run, host } = bed
/** An administrator's kubeconfig from before Holdfast came. */
let old: Target
/** Another operator's computer. */
let theirs: string

beforeAll(async () => {
  theirs = await bed.newFolder()
  old = targetIn(await companyCluster(bed.home, bed.hosts, bed.address(100)))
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

test('adopting a cluster changes nothing on its hosts', async () => {
  const before = await stateOf(host('a'), bed.hosts)
  const words = [...bed.adoption(), ...[...'bc'].map((one) => `--host=host-${one}=${host(one).address}`)]

  const said = await run(words)
  expect(await runAt(theirs, words)).toMatchObject({ code: 0 })

  expect(said).toContain('holdfast host convert shop --masters host-a,host-b,host-c')
  expect(await stateOf(host('a'), bed.hosts)).toEqual(before)
})

test('one master becomes three, although the command is killed, and clients of the old address notice nothing', async () => {
  const [first, third] = [host('a'), host('c')]
  await createObjects(first)
  const objects = await everyObject(old)
  const keys = await checksumOfKeys(first)
  const pods = await webPods()
  const expectNoOutage = await watchForOutage(old, { excusesOverload: true })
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

test('validate reads the certificates that processes hold, and notices a standby that hangs', async () => {
  const signal = (name: string) => sh(host('c'), `kill -${name} $(pidof kube-scheduler)`)
  const validate = async () => (await start(['validate', 'cluster', 'shop', '--quick'])).said
  expect(await validate()).toMatch(/same data +yes[\s\S]*about to expire +yes/)
  await signal('STOP')

  const said = await validate().finally(() => signal('CONT'))

  expect(said).toMatch(/controllers respond.* NO .*host-c: kube-scheduler/)
})

test('validate reports a member that hangs', async () => {
  const signal = (name: string) => sh(host('c'), `pkill -${name} -x etcd`)
  await signal('STOP')
  const began = performance.now()

  const { code, said } = await start(['validate', 'cluster', 'shop', '--quick'])

  console.log(`validate took ${Math.round(performance.now() - began)} ms`)
  await signal('CONT')
  expect(code).not.toBe(0)
  expect(said).toMatch(/All etcd members are voters.*host-c/)
})

test("a backup is encrypted, and leaves an application's own etcd alone", async () => {
  const [{ id, encrypted }] = JSON.parse(await run(['backup', 'create', 'shop', '--output=json']))

  expect(encrypted).toBeDefined()
  expect(await run(['backup', 'list', 'shop'])).toContain(id)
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

test('a spare replaces a failed master, with its patches and its encryption key', async () => {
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

test('bad input changes nothing', async () => {
  const refused = await start(['host', 'convert', 'shop', '--masters', 'host-b,host-x', '--yes'])
  expect(refused).toMatchObject({ code: 2 })
  expect(refused.said).toContain('host-x')
})
