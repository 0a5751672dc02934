import { readFileSync } from 'node:fs'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { kubernetes } from '../../../src/base/constants.ts'
import { get, targetOf } from '../../e2e/support/client.ts'
import { askJson, holdfast, mustRun, startHoldfast } from '../../e2e/support/holdfast.ts'
import { kubectl } from '../../e2e/support/kubectl.ts'
import { loadProbe } from '../../e2e/support/probe.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { appObjects } from '../../features/fleet/app.ts'
import {
  apply,
  appNamed,
  deleteShop,
  east,
  hub,
  oneMachine,
  otherThan,
  startClient,
  west,
  works,
} from '../fleet/support.ts'

const minutes = 60_000
const [older, newer] = kubernetes.supportedVersions
const clusters = [east, west, hub]
const placeOf = async (app: string) => (await appNamed(app)).copies.find(({ serves }) => serves).member
const drained = async () => (await askJson(['fleet', 'list']))[0].drained
const answers = async (member: string) =>
  (await kubectl(['get', '--raw', '/readyz', '--request-timeout=3s'], { cluster: member })).code === 0
const kubeletsOf = async (cluster: string) =>
  (await get(targetOf(cluster), '/api/v1/nodes')).items.map(({ status }) => status.nodeInfo.kubeletVersion)

beforeAll(async () => {
  await mustRun(['fleet', 'up', 'shop', ...oneMachine, '--kubernetes-version', older], 30 * minutes)
  for (const member of [east, west]) await loadProbe(member)
  for (const [name, count] of Object.entries({ one: '1', both: 'all' })) {
    const { code, err } = await apply(
      name,
      appObjects(name),
      '--clusters',
      count,
      '--allow-moves',
      '--expose',
      `${name}:80`,
    )
    expect(code, err).toBe(0)
  }
  await works()
}, 35 * minutes)

afterAll(deleteShop)

afterEach(async ({ task }) => {
  if (task.result?.state !== 'fail') return
  for (const words of ['get pods', 'logs deployment/loop'])
    console.log(await kubectl(['-n', 'holdfast-fleet', ...words.split(' ')], { cluster: hub }))
})

describe('kill-cluster', () => {
  const drill = ['drill', 'run', 'kill-cluster', '--fleet', 'shop', '--leave-data-behind']

  async function cutOff(member: string) {
    const running = startHoldfast([...drill, '--on', member, '--for', '10m'], 5 * minutes)
    await eventually('the member is silent', 2 * minutes, async () =>
      expect(await answers(member)).toBe(false),
    )
    return running
  }

  async function returns(member: string) {
    await eventually('the member answers', minutes, async () => expect(await answers(member)).toBe(true))
    await works()
  }

  test('moves one application, keeps the other, and reports both', async () => {
    const victim = await placeOf('one')
    const [{ address }] = (await appNamed('both')).addresses
    const wide = 'longest-gap=5s,move-gap=60s,full-strength=4m'

    const words = [...drill, '--on', victim, '--probe', `http://${address}/`, '--slo', wide]
    const { code, out, err } = await holdfast(words, 8 * minutes)

    console.log(err + out)
    expect(code).toBe(0)
    const page = /report +(\S+)/.exec(out)[1]
    const report = JSON.parse(readFileSync(page.replace(/html$/, 'json'), 'utf8'))
    const [both, one] = ['both', 'one'].map((app) => report.apps.find(({ name }) => name === app))
    expect(both).toMatchObject({ hadToMove: false, servedOn: [otherThan(victim)], servedElsewhereMs: 0 })
    expect(one).toMatchObject({ hadToMove: true, servedOn: [otherThan(victim)] })
    // The member's Service was silent too, for at least the fleet's wait.
    expect(one.addresses[0].measured.verdict.longestGapMs).toBeGreaterThan(13_000)
    expect(report.probe.verdict.recovered).toBe(true)
    expect(readFileSync(page, 'utf8')).toContain(`${victim} is down`)
    expect(await placeOf('one')).toBe(otherThan(victim))
  })

  test('Ctrl-C undoes the fault', async () => {
    const { child, done } = await cutOff(east)

    child.kill('SIGINT')

    expect((await done).code).toBe(130)
    await returns(east)
    expect(await askJson(['drill', 'stop', '--fleet', 'shop'])).toMatchObject({ machines: [] })
  })

  test('`drill stop` undoes the fault of a drill that was killed', async () => {
    const { child, done } = await cutOff(west)
    child.kill('SIGKILL')
    await done
    const upgrade = await holdfast(['fleet', 'upgrade', 'shop', '--yes'])

    const stopped = await askJson(['drill', 'stop', '--fleet', 'shop'])

    expect([upgrade.code, await drained()]).toEqual([2, []])
    expect(stopped).toMatchObject({ cluster: west, drill: 'kill-cluster', machines: [expect.any(String)] })
    await returns(west)
  })
})

describe('fleet upgrade', () => {
  const upgrade = ['fleet', 'upgrade', 'shop', '--kubernetes-version', newer, '--leave-data-behind']

  test('a fleet with one member in service refuses the upgrade and the drill', async () => {
    await mustRun(['fleet', 'drain', 'shop', west, '--wait', '0'])

    const refusals = [
      await holdfast(['fleet', 'upgrade', 'shop', '--yes']),
      await holdfast(['drill', 'run', 'kill-cluster', '-o', 'json']),
    ]

    expect(refusals).toMatchObject([
      { code: 2, err: expect.stringMatching(/no other member/) },
      { code: 1, out: expect.stringContaining('drill-refused') },
    ])
    await mustRun(['fleet', 'undrain', 'shop', west], 6 * minutes)
    await works()
  })

  test(
    'fails no request, although it fails once and is killed while a master is replaced',
    async () => {
      console.log(await mustRun(upgrade))
      expect((await askJson(upgrade)).clusters.map(({ cluster }) => cluster)).toEqual(clusters)
      const clients = [await startClient('one'), await startClient('both')]

      const hasty = await holdfast([...upgrade, '--yes', '--validation-timeout', '1s'])
      console.log(hasty.err)
      expect([hasty.code, await drained(), await kubeletsOf(east)]).toEqual([3, [east], [`v${older}`]])

      const first = startHoldfast([...upgrade, '--yes'], 10 * minutes)
      await eventually('the master is away', 8 * minutes, async () => expect(await answers(east)).toBe(false))
      first.child.kill('SIGKILL')
      console.log((await first.done).err)
      expect(await drained()).toEqual([east])
      const { code, out, err } = await holdfast([...upgrade, '--yes'], 15 * minutes)

      console.log(err + out)
      expect(code).toBe(0)
      for (const stop of clients) expect((await stop('upgrade')).failed).toBe(0)
      for (const cluster of clusters) expect(await kubeletsOf(cluster)).toEqual([`v${newer}`])
      expect(await drained()).toEqual([])
      expect(await works()).toContain('can lose 1 more cluster')
      expect(await askJson(upgrade)).toMatchObject({ steps: [] })
    },
    25 * minutes,
  )
})
