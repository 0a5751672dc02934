import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { ensure, get, targetOf } from '../../e2e/support/client.ts'
import { askJson, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { kubectl, mustKubectl } from '../../e2e/support/kubectl.ts'
import { base, homeFolder } from '../../e2e/support/place.ts'
import { loadProbe } from '../../e2e/support/probe.ts'
import { eventually, throughout } from '../../e2e/support/wait.ts'
import { appObjects, asYaml } from '../../features/fleet/app.ts'
import { writeChart } from '../../operations/charts/support.ts'
import { expectPageShowsFleet } from './page.ts'
import {
  apply,
  appNamed,
  bringBack,
  claimOn,
  east,
  hub,
  killForGood,
  oneMachine,
  otherThan,
  podsOn,
  serveChart,
  startClient,
  statusOn,
  west,
  works,
} from './support.ts'

const minutes = 60_000
let presentHub = hub
const onHub = (...words: string[]) => mustKubectl(['-n', 'holdfast-fleet', ...words], { cluster: presentHub })
const placeOf = async (app: string) => (await appNamed(app)).copies.find(({ serves }) => serves).member
const allPods = () =>
  Promise.all([east, west].flatMap((member) => ['one', 'both'].map((app) => podsOn(member, app))))
const podNames = async () => (await allPods()).flat().map(({ name }) => name)
/** Pods go a moment after their Deployment. */
const soon = (check: () => Promise<void>) => eventually('the pods follow', 30_000, check)
const succeeds = async (running) => {
  const { code, out, err } = await running
  expect(code, err + out).toBe(0)
  return out
}

beforeAll(async () => {
  console.log(await mustRun(['fleet', 'up', 'shop', ...oneMachine], 30 * minutes))
  for (const member of [east, west]) await loadProbe(member)
}, 35 * minutes)

afterAll(async () => {
  for (const cluster of [presentHub, east, west])
    await holdfast(['delete', 'cluster', cluster, '--yes', '--delete-data'])
})

afterEach(async ({ task }) => {
  if (task.result?.state !== 'fail') return
  for (const words of ['get pods', 'logs deployment/loop', 'logs deployment/engine --tail 60'])
    console.log(await kubectl(['-n', 'holdfast-fleet', ...words.split(' ')], { cluster: presentHub }))
})

test(
  'manifests and a chart run on as many members as declared, behind one address each',
  async () => {
    const chart = writeChart(join(base, 'chart'), {
      'all.yaml': asYaml(appObjects('both', { image: '{{ .Values.image }}' })),
    })
    const values = join(
      writeChart(join(base, 'values'), { 'own.yaml': 'image: holdfast.dev/probe:1' }),
      'templates/own.yaml',
    )

    console.log(
      await succeeds(
        apply('one', appObjects('one'), '--clusters', '1', '--allow-moves', '--expose', 'one:80'),
      ),
    )
    // It is gone before anything moves.
    const repository = await serveChart(chart)
    const words = `fleet apply shop --app both --chart app --repo ${repository.url} --expose both:80`
    await mustRun([...words.split(' '), '--values', values], 15 * minutes).finally(repository.stop)

    expect(await works()).toContain('can lose 1 more cluster')
    await soon(async () => expect(await podNames()).toHaveLength(3))
    const [{ address }] = (await appNamed('one')).addresses
    await eventually('it answers', 10_000, async () =>
      expect(await podNames()).toContain((await (await fetch(`http://${address}/`)).text()).trim()),
    )
    expect(await askJson(['fleet', 'update', 'shop'])).toMatchObject({ steps: [] })
  },
  20 * minutes,
)

test('the web UI shows what the commands say, and drains a member', () =>
  expectPageShowsFleet({ drains: east }))

test('bad input changes nothing', async () => {
  const before = await askJson(['fleet', 'list'])
  const [namespace, , , deployment] = appObjects('bad')
  const taken = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: 'coredns', namespace: 'kube-system' },
  }
  const claims = '/api/v1/namespaces/default/persistentvolumeclaims'
  const labels = { 'holdfast.dev/app': 'earlier' }
  await ensure(targetOf(east), claims, { ...appObjects('old')[1], metadata: { name: 'old', labels } })
  const refusals = [
    [() => apply('earlier', appObjects('earlier')), 'an earlier application named earlier left it'],
    [
      () => apply('bad', [namespace, { ...deployment, spec: { ...deployment.spec, replicas: -1 } }]),
      'rejected it',
    ],
    [() => apply('bad', [namespace, { ...deployment, specs: {} }]), 'rejected it'],
    [() => apply('bad', [taken, deployment]), 'already has this object'],
    [() => apply('bad', appObjects('bad'), '--clusters', '3'), '3 of 2 members'],
    [() => holdfast(['fleet', 'drain', 'shop', 'north']), 'no member'],
    [() => holdfast(['fleet', 'update', 'shop', '--members', west, '--yes']), 'still runs both'],
  ]

  for (const [run, text] of refusals)
    expect(await run()).toMatchObject({ code: 2, err: expect.stringContaining(text) })

  expect(await askJson(['fleet', 'list'])).toEqual(before)
})

test('a new version replaces the old one’s fields, and a broken one is no success', async () => {
  const objects = appObjects('one')
  const [container] = objects[3].spec.template.spec.containers
  container.readinessProbe = { tcpSocket: { port: 8080 }, periodSeconds: 1 }

  const broken = await apply('one', appObjects('one', { image: 'holdfast.dev/missing:1' }), '--wait', '15s')

  expect(broken).toMatchObject({ code: 3, err: expect.stringContaining('ErrImageNeverPull') })
  await succeeds(apply('one', objects))
})

test('a drain fails no request, although the engine and the loop are killed in the middle', async () => {
  const [from, claims] = [
    await placeOf('one'),
    await Promise.all([east, west].map((one) => claimOn(one, 'one'))),
  ]
  const clients = [await startClient('one'), await startClient('both')]

  await mustRun(['fleet', 'drain', 'shop', from, '--wait', '0'])
  await onHub('delete', 'pods', '--all', '--grace-period=1')
  console.log(await mustRun(['fleet', 'drain', 'shop', from], 6 * minutes))

  await soon(async () =>
    expect([...(await podsOn(from, 'one')), ...(await podsOn(from, 'both'))]).toEqual([]),
  )
  await mustRun(['fleet', 'undrain', 'shop', from], 6 * minutes)
  for (const stop of clients) expect((await stop('drain')).failed).toBe(0)
  expect(await placeOf('one')).toBe(otherThan(from))
  expect(await Promise.all([east, west].map((one) => claimOn(one, 'one')))).toEqual(claims)
})

test('fewer copies, and files without the claim, remove neither the last copy nor the claim', async () => {
  const claim = await claimOn(east, 'one')
  await succeeds(apply('one', appObjects('one'), '--clusters', '2'))
  const stop = await startClient('one')

  await succeeds(apply('one', appObjects('one', { hasClaim: false }), '--clusters', '1'))

  expect((await stop('two copies to one')).failed).toBe(0)
  await soon(async () => expect(await podNames()).toHaveLength(3))
  expect(await claimOn(east, 'one')).toBe(claim)
})

test('members that were all reported down for a moment keep their copies', async () => {
  const stop = await startClient('one')

  await onHub('label', 'sveltosclusters', '--all', '--overwrite', 'holdfast.dev/state=down')
  await eventually('the loop corrects it', minutes, async () =>
    expect(await onHub('get', 'sveltosclusters', '--show-labels')).not.toContain('=down'),
  )
  await works()

  expect((await stop('all reported down')).failed).toBe(0)
})

test('a member dies: its application moves, and it gets what it missed when it returns', async () => {
  const victim = await placeOf('one')
  const claim = await claimOn(victim, 'one')
  const [one, both] = [await startClient('one'), await startClient('both')]

  await killForGood(victim)
  await eventually('it serves elsewhere', 3 * minutes, async () =>
    expect(await placeOf('one')).toBe(otherThan(victim)),
  )
  await succeeds(apply('both', appObjects('both', { version: 'v2' }), '--wait', '0'))
  const { code, out } = await holdfast(['fleet', 'validate', 'shop'])
  expect([code, out]).toEqual([3, expect.stringContaining('cannot lose another cluster')])
  expect((await holdfast(['fleet', 'delete', 'app', 'shop', 'one', '--yes', '--delete-data'])).code).toBe(3)
  expect((await one('killed')).longestGapMs).toBeLessThan(90_000)
  expect((await both('killed')).longestGapMs).toBeLessThan(3_000)

  const returning = await startClient('one')
  await bringBack(victim)
  await works()

  expect((await returning('returned')).failed).toBe(0)
  await eventually('it has the new version', minutes, async () =>
    expect((await podsOn(victim, 'both')).map(({ labels }) => labels.version)).toEqual(['v2']),
  )
  await soon(async () =>
    expect([await podsOn(victim, 'one'), await claimOn(victim, 'one')]).toEqual([[], claim]),
  )
})

test(
  'eight applications that move together all arrive',
  async () => {
    const names = [...'01234567'].map((last) => `many${last}`)
    await mustRun(['fleet', 'drain', 'shop', west], 6 * minutes)
    for (const name of names)
      await succeeds(apply(name, appObjects(name, { hasClaim: false }), '--clusters', '1', '--wait', '0'))
    await mustRun(['fleet', 'undrain', 'shop', west], 6 * minutes)
    await works()
    const began = performance.now()

    await mustRun(['fleet', 'drain', 'shop', east, '--wait', '0'])

    await eventually('all are there', 3 * minutes, async () => {
      for (const name of names) expect(await podsOn(west, name)).toHaveLength(1)
    })
    console.log(`they arrived after ${Math.round(performance.now() - began)} ms`)
    await mustRun(['fleet', 'drain', 'shop', east], 6 * minutes)
    await mustRun(['fleet', 'undrain', 'shop', east], 6 * minutes)
    for (const name of names)
      await mustRun(['fleet', 'delete', 'app', 'shop', name, '--yes', '--delete-data'])
  },
  15 * minutes,
)

test('the loop renews a token that ends soon', async () => {
  const name = `${east}-sveltos-kubeconfig`
  const read = async () =>
    JSON.parse(
      atob(
        (await get(targetOf(presentHub), `/api/v1/namespaces/holdfast-fleet/secrets/${name}`)).data
          .kubeconfig,
      ),
    )
  const kubeconfig = await read()
  const short = await mustKubectl(
    ['-n', 'kube-system', 'create', 'token', 'holdfast-fleet-shop', '--duration=10m'],
    { cluster: east },
  )
  kubeconfig.users[0].user.token = short.trim()

  await onHub(
    'patch',
    'secret',
    name,
    '-p',
    JSON.stringify({ data: { kubeconfig: btoa(JSON.stringify(kubeconfig)) } }),
  )

  await eventually('it is renewed', minutes, async () =>
    expect((await read()).users[0].user.token).not.toBe(short.trim()),
  )
  expect(await askJson(['fleet', 'update', 'shop'])).toMatchObject({ steps: [] })
})

test('the hub is lost: no request fails, and a new hub restarts nothing', async () => {
  const pods = await podNames()
  const clients = [await startClient('one'), await startClient('both')]

  await mustRun(['delete', 'cluster', hub, '--yes'])
  expect((await appNamed('one')).copies).toMatchObject([{ serves: true }])
  presentHub = 'shop-next'
  await mustRun(['up', presentHub, ...oneMachine])
  await mustRun(['fleet', 'update', 'shop', '--hub', presentHub, '--yes'], 6 * minutes)
  await works()

  await throughout(35_000, async () => expect(await podNames()).toEqual(pods))
  for (const stop of clients) expect((await stop('hub lost')).failed).toBe(0)
})

test('a fleet load balancer that dies is restarted', async () => {
  const [{ address }] = (await appNamed('one')).addresses
  const started = JSON.parse(readFileSync(join(homeFolder, 'local/fleets/shop/started.json'), 'utf8'))

  process.kill(started.process.pid, 'SIGKILL')

  await eventually('it answers', 15_000, async () =>
    expect((await fetch(`http://${address}/`)).ok).toBe(true),
  )
})

test('deleting an application lists its data first', async () => {
  const words = ['fleet', 'delete', 'app', 'shop', 'one']
  expect(await mustRun(words)).toContain('the PVC one/one')
  expect((await holdfast([...words, '--yes'])).code).toBe(2)
  expect(await statusOn(east, '/api/v1/namespaces/one')).toBe(200)

  await mustRun([...words, '--yes', '--delete-data'])

  for (const member of [east, west])
    await eventually('it is gone', minutes, async () =>
      expect(await statusOn(member, '/api/v1/namespaces/one')).toBe(404),
    )
  await works()
})

test('a fleet with a dead member is deleted, and its application keeps running', async () => {
  const pods = await podsOn(west, 'both')
  await mustRun(['delete', 'cluster', east, '--yes', '--delete-data'])

  await mustRun(['fleet', 'delete', 'shop', '--yes'])

  expect(await askJson(['fleet', 'list'])).toEqual([])
  expect(existsSync(join(homeFolder, 'local/fleets'))).toBe(false)
  expect(await statusOn(presentHub, '/api/v1/namespaces/holdfast-fleet')).toBe(404)
  expect(await statusOn(west, '/api/v1/namespaces/kube-system/serviceaccounts/holdfast-fleet-shop')).toBe(404)
  expect(await podsOn(west, 'both')).toEqual(pods)
})
