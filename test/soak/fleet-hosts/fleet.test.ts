import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, expect, test } from 'vitest'
import { parse } from 'yaml'
import { assetContext, obtainProbe } from '../../../src/assets/resolve.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { silent } from '../../../src/base/events.ts'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { kubectl, sh } from '../../e2e/support/administrator.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { runAt } from '../../e2e/support/operator.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually, throughout } from '../../e2e/support/wait.ts'
import { appObjects, asYaml } from '../../features/fleet/app.ts'
import { startClient } from '../fleet/support.ts'

/** Four clusters of one host each. `north` was created from another computer, and this one has only its kubeconfig. */
const bed = hostBed('abcd')
const letters = { hub: 'a', east: 'b', west: 'c', north: 'd' }
const members = ['east', 'west', 'north']
const minutes = 60_000
const hostOf = (cluster: string) => bed.host(letters[cluster])
const otherOnHosts = (member: string) => (member === 'east' ? 'west' : 'east')
const shared = () => bed.address(100)
const ask = async (...words: string[]) => JSON.parse(await bed.run([...words, '-o', 'json']))
const works = () => bed.run(['fleet', 'validate', 'shop', '--wait', '3m'])
const appNamed = async (name: string) => (await ask('fleet', 'apps')).find((one) => one.name === name)
const placesOf = async (app: string) =>
  (await appNamed(app)).copies.filter(({ serves }) => serves).map(({ member }) => member)
const clientOf = async (app: string) => startClient(app, (await appNamed(app)).addresses[0].address)
const onHub = (...words: string[]) => kubectl(hostOf('hub'), '--namespace=holdfast-fleet', ...words)
const podsOn = async (member: string, app: string) =>
  (await kubectl(hostOf(member), 'get', 'pods', `--namespace=${app}`, '--output=name')).trim()
const hasAddress = async (cluster: string) =>
  (await sh(hostOf(cluster), 'ip -4 address')).includes(` ${shared()}/`)

/** Four control planes saturate a small computer, where a pod without a CPU request can wait seconds for its turn. */
const webApp = (name: string) => appObjects(name, { hasClaim: false, cpu: '200m' })

function apply(name: string, objects: object[], ...words: string[]) {
  const file = join(bed.computer, 'app.yaml')
  writeFileSync(file, asYaml(objects))
  return bed.run(['fleet', 'apply', 'shop', '--app', name, '-f', file, ...words])
}

afterEach(async ({ task }) => {
  if (task.result?.state !== 'fail') return
  console.log((await bed.start(['fleet', 'validate', 'shop'])).said)
  for (const words of ['get pods', 'logs deployment/loop', 'logs deployment/engine --tail=30'])
    console.log(await onHub(...words.split(' ')).catch(String))
})

async function createCluster(name: string, computer: string) {
  const from = { kubernetesVersion: kubernetes.defaultVersion, cache: bed.home.cache, report: silent }
  const probe = await obtainProbe(await assetContext(from))
  const hosts = [{ name: hostOf(name).name, role: 'master', ...hostOf(name).ssh }]
  const spec = {
    cloud: 'hosts',
    hosts,
    addons: { storage: false, loadBalancer: false, metricsServer: false },
  }
  const file = join(computer, `${name}.yaml`)
  writeFileSync(
    file,
    JSON.stringify({ apiVersion: 'holdfast.dev/v1', kind: 'Cluster', metadata: { name }, spec }),
  )
  for (const words of [
    ['create', '-f', file, '--accept-new-host-keys'],
    ['update', 'cluster', name, '--yes'],
    ['load', 'image', join(probe.dir, 'probe.tar'), '--name', name],
  ]) {
    const { code, said } = await runAt(computer, words)
    expect(code, said).toBe(0)
  }
}

/** As those of EKS and GKE, it has no credentials, but names a program that prints them. */
async function kubeconfigOfNorth(): Promise<string> {
  const { clusters, users } = parse(await sh(hostOf('north'), 'cat /etc/kubernetes/admin.conf'))
  const [{ user }] = users
  const status = {
    clientCertificateData: atob(user['client-certificate-data']),
    clientKeyData: atob(user['client-key-data']),
  }
  writeFileSync(join(bed.computer, 'answer.json'), JSON.stringify({ kind: 'ExecCredential', status }))
  const exec = {
    apiVersion: 'client.authentication.k8s.io/v1',
    command: 'cat',
    args: [join(bed.computer, 'answer.json')],
  }
  const file = join(bed.computer, 'north.json')
  const config = {
    'current-context': 'north',
    clusters: [
      { name: 'c', cluster: { ...clusters[0].cluster, server: `https://${hostOf('north').address}:6443` } },
    ],
    users: [{ name: 'u', user: { exec } }],
    contexts: [{ name: 'north', context: { cluster: 'c', user: 'u' } }],
  }
  writeFileSync(file, JSON.stringify(config))
  return file
}

test('a hub and two members on hosts share an address, and a foreign cluster joins them', {
  timeout: 25 * minutes,
}, async () => {
  await Promise.all([
    ...['hub', 'east', 'west'].map((name) => createCluster(name, bed.computer)),
    createCluster('north', await bed.newFolder()),
  ])
  const create = ['fleet', 'create', 'shop', '--hub=hub', '--members=east,west', '--yes']
  expect((await bed.start([...create, `--address=${hostOf('north').address}`])).said).toContain(
    'already used',
  )

  console.log(await bed.run([...create, `--address=${shared()}`]))
  await apply('all', webApp('all'), '--expose=all:80')
  await kubectl(hostOf('north'), 'create', 'namespace', 'all')
  const joining = [
    'fleet',
    'update',
    'shop',
    `--members=east,west,north=${await kubeconfigOfNorth()}`,
    '--yes',
  ]
  expect(await bed.start(joining)).toMatchObject({
    code: 2,
    said: expect.stringContaining('north already has'),
  })
  await kubectl(hostOf('north'), 'delete', 'namespace', 'all')
  console.log(await bed.run(joining))
  await apply('one', webApp('one'), '--clusters=1', '--expose=one:80')

  const said = await works()
  console.log(said, await bed.run(['fleet', 'apps']))
  expect(said).toContain('can lose 2 more clusters')
  expect((await appNamed('all')).addresses).toMatchObject([{ address: `${shared()}:80` }])
  const pods = await Promise.all(
    members.map(async (member) => (await podsOn(member, 'all')).slice('pod/'.length)),
  )
  const answered = new Set()
  await eventually('every member answers', minutes, async () => {
    answered.add(
      (await (await fetch(`http://${shared()}/`, { headers: { connection: 'close' } })).text()).trim(),
    )
    expect(answered).toEqual(new Set(pods))
  })
  expect(await ask('fleet', 'update', 'shop')).toMatchObject({ steps: [] })
})

test('a drain fails no request', async () => {
  const [from] = await placesOf('one')
  const clients = [await clientOf('one'), await clientOf('all')]

  await bed.run(['fleet', 'drain', 'shop', from])
  await bed.run(['fleet', 'undrain', 'shop', from])

  for (const stop of clients) expect((await stop('drain')).failed).toBe(0)
  expect(await placesOf('one')).not.toContain(from)
})

test('the drill takes the address from the member that has it, and not from another', {
  timeout: 10 * minutes,
}, async () => {
  const holder = (await hasAddress('east')) ? 'east' : 'west'
  const drill = [
    'drill',
    'run',
    'kill-cluster',
    '--yes',
    '--for=40s',
    '--slo=longest-gap=15s,return-failed=5%',
    '--on',
  ]

  for (const [victim, next] of [
    [otherOnHosts(holder), holder],
    [holder, otherOnHosts(holder)],
  ]) {
    await works()
    console.log(await bed.run([...drill, victim]))

    expect([await hasAddress(victim), await hasAddress(next)]).toEqual([false, true])
  }
})

test('a member that is only cut off keeps its copy, and a hub that is cut off moves nothing', async () => {
  const cut = (some: string[]) =>
    sh(
      hostOf('hub'),
      `nft 'table ip cut { chain out { type filter hook postrouting priority 0; ip daddr { ${some.map((one) => hostOf(one).address)} } drop; }; }'`,
    )
  const mend = () => sh(hostOf('hub'), 'nft delete table ip cut')
  await works()
  const [from] = await placesOf('one')
  const [pod, stop] = [await podsOn(from, 'one'), await clientOf('one')]

  await cut(members)
  await throughout(25_000, async () =>
    expect(await onHub('get', 'sveltosclusters', '--show-labels')).not.toContain('=down'),
  )
  await mend()
  await works()
  await cut([from])
  await eventually('it also runs elsewhere', 2 * minutes, async () =>
    expect(await placesOf('one')).toHaveLength(2),
  )
  expect(await podsOn(from, 'one')).toBe(pod)
  await mend()
  await works()

  expect((await stop('cut off')).failed).toBe(0)
  expect(await placesOf('one')).toHaveLength(1)
})

test('the member with the address dies while the hub is dead', { timeout: 10 * minutes }, async () => {
  const victim = (await hasAddress('east')) ? 'east' : 'west'
  const others = members.filter((one) => one !== victim)
  for (const other of others) await bed.run(['fleet', 'drain', 'shop', other])
  for (const other of others) await bed.run(['fleet', 'undrain', 'shop', other])
  expect([await placesOf('one'), await hasAddress(victim)]).toEqual([[victim], true])
  const stop = await clientOf('all')

  await killMachine(bed.home, hostOf('hub').machine)
  await killMachine(bed.home, hostOf(victim).machine)
  await eventually('the address moves', minutes, async () =>
    expect(await hasAddress(otherOnHosts(victim))).toBe(true),
  )
  await restartHost(bed.home, hostOf('hub'))

  await eventually('it serves elsewhere', 3 * minutes, async () =>
    expect(await placesOf('one')).toHaveLength(1),
  )
  expect((await stop('killed with the address')).longestGapMs).toBeLessThan(15_000)
  const returning = await clientOf('one')
  await restartHost(bed.home, hostOf(victim))
  await works()
  expect((await returning('returned')).failed).toBe(0)
})

test('a restored hub touches nothing, and then takes over what runs', { timeout: 10 * minutes }, async () => {
  const [from] = await placesOf('one')
  await bed.run(['fleet', 'drain', 'shop', from, '--wait=0'])
  // In the middle of a move, and another one follows.
  const [{ id }] = await ask('backup', 'create', 'hub')
  await works()
  await bed.run(['fleet', 'undrain', 'shop', from])
  await bed.run(['fleet', 'drain', 'shop', ...(await placesOf('one'))])
  const [place] = await placesOf('one')
  const [stop, pod] = [await clientOf('one'), await podsOn(place, 'one')]

  await bed.run(['etcd', 'restore', id, '--name=hub', '--yes'])
  expect(await bed.start(['fleet', 'validate', 'shop'])).toMatchObject({
    code: 3,
    out: expect.stringContaining('was restored'),
  })
  console.log(await bed.run(['fleet', 'update', 'shop', '--yes']))
  for (const member of (await ask('fleet', 'list'))[0].drained)
    await bed.run(['fleet', 'undrain', 'shop', member])

  await works()
  expect((await stop('restored hub')).failed).toBe(0)
  expect([await placesOf('one'), await podsOn(place, 'one')]).toEqual([[place], pod])
})

test('`fleet update` repairs a deleted workload and a stopped front door', async () => {
  const pod = await podsOn('east', 'all')
  await kubectl(hostOf('north'), 'delete', 'deployment', 'all', '--namespace=all')
  await sh(hostOf((await hasAddress('east')) ? 'west' : 'east'), 'systemctl stop holdfast-front-door')
  expect((await bed.start(['fleet', 'validate', 'shop'])).code).toBe(3)

  await bed.run(['fleet', 'update', 'shop', '--yes'])

  await works()
  expect(await podsOn('east', 'all')).toBe(pod)
})

test('deleting the fleet leaves nothing on the hosts', async () => {
  await bed.run(['fleet', 'delete', 'shop', '--yes'])

  for (const member of ['east', 'west']) {
    expect(await hasAddress(member)).toBe(false)
    expect(await sh(hostOf(member), 'ls /var/lib/holdfast /etc/systemd/system')).not.toContain('front-door')
  }
  expect(await kubectl(hostOf('hub'), 'get', 'nodes', '--show-labels')).not.toContain('fleet-images')
  expect(await kubectl(hostOf('north'), 'get', 'serviceaccounts', '--namespace=kube-system')).not.toContain(
    'holdfast-fleet',
  )
  expect(await podsOn('north', 'all')).toContain('all-')
})
