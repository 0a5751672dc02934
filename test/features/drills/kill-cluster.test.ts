import { once } from 'node:events'
import { createServer as httpServer } from 'node:http'
import { createServer as httpsServer } from 'node:https'
import { createServer } from 'node:net'
import { describe, expect, onTestFinished, test } from 'vitest'
import { seededRandom } from '../../../src/features/drills/choose-victim.ts'
import { nowMs } from '../../../src/features/drills/clock.ts'
import { detectProtocol } from '../../../src/features/drills/fleet/address-client.ts'
import { fleetReportOf } from '../../../src/features/drills/fleet/judge.ts'
import { chooseMember, planKill, refuseTarget } from '../../../src/features/drills/fleet/plan.ts'
import { partitionMember, whyToEndEarly } from '../../../src/features/drills/fleet/run.ts'
import { describeFleetDrill, fleetPage } from '../../../src/features/drills/report/fleet.ts'
import { standInPki } from './stand-in.ts'

const pki = await standInPki({ dnsNames: ['elsewhere'] })
const fleet = { name: 'shop', hub: 'hub', members: ['a', 'b', 'c'], downAfterMs: 15_000 }
const managed = ['hub', 'a', 'b']

/** @param on the members on which `web` serves */
const lookOf = (on: string[], { down = [], address = 'web:80', app = {}, ...more } = {}) => ({
  fleet: 'shop',
  margin: 2 - down.length,
  checks: [{ name: 'members', title: 'Members are up', ok: down.length === 0, reason: down.join() }],
  hub: { name: 'hub' },
  members: fleet.members.map((name) => ({ name, state: down.includes(name) ? 'down' : 'up' })),
  apps: [
    { name: 'web', copies: on.map((member) => ({ member, serves: true })), addresses: [{ address }], ...app },
  ],
  ...more,
})

const withData = { clusters: 1, data: 'the claim web/web' }
const pinned = { ...withData, pinnedTo: ['a'] }

const codeOf = (action: () => unknown) => {
  try {
    return void action()
  } catch (error) {
    return error.code
  }
}

async function addressOf(server, whenFinished = onTestFinished) {
  server.on('connection', (socket) => socket.on('error', () => {}))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  whenFinished(() => void server.close())
  return `127.0.0.1:${server.address().port}`
}

describe('the plan', () => {
  test.each([
    [{ on: 'hub' }, 'invalid-input'],
    [{ on: 'north' }, 'invalid-input'],
    [{ on: 'a', forMs: 15_000 }, 'invalid-input'],
    [{ on: 'c', force: true }, 'drill-refused'],
    [{ on: 'a', forMs: 16_000 }, undefined],
  ])('%j: %s', (asked, code) => {
    expect(codeOf(() => refuseTarget(fleet, managed, asked))).toBe(code)
  })

  test('a seed chooses among managed members that have a copy', () => {
    const chosen = (on: string[]) =>
      new Set(Array.from({ length: 20 }, (_, seed) => chooseMember(lookOf(on), managed, seededRandom(seed))))

    expect(chosen(['a', 'b', 'c'])).toEqual(new Set(['a', 'b']))
    expect(chosen(['b', 'c'])).toEqual(new Set(['b']))
    expect(codeOf(() => chosen(['c']))).toBe('drill-no-victim')
  })

  test.each([lookOf(['a'], { down: ['c'] }), lookOf(['a'], { members: [{ name: 'a', state: 'up' }] })])(
    'a weak fleet needs force',
    (observe) => {
      expect([false, true].map((force) => codeOf(() => planKill(fleet, observe, 'a', { force })))).toEqual([
        'drill-refused',
        undefined,
      ])
    },
  )

  test.each([
    ['would move without its data', ['a'], withData, 'leaveDataBehind'],
    ['would get a copy without its data', ['a', 'b'], { ...withData, clusters: 2 }, 'leaveDataBehind'],
    ['is pinned to the member', ['a'], pinned, 'force'],
    ['is pinned to another one too', ['a', 'b'], { ...pinned, pinnedTo: ['a', 'b'] }, undefined],
    ['has data on every member', fleet.members, { ...withData, clusters: 'all' }, undefined],
    ['has its data elsewhere', ['b'], withData, undefined],
  ])('an application that %s', (_, on, app, needed) => {
    for (const flag of ['none', 'force', 'leaveDataBehind'])
      expect(codeOf(() => planKill(fleet, lookOf(on, { app }), 'a', { [flag]: true }))).toBe(
        needed && flag !== needed ? 'drill-refused' : undefined,
      )
  })

  test('a seed avoids the member that has an application’s data', () => {
    const apps = [...lookOf(['a', 'b']).apps, ...lookOf(['a'], { app: pinned }).apps]

    for (let seed = 0; seed < 20; seed++)
      expect(chooseMember(lookOf([], { apps }), managed, seededRandom(seed))).toBe('b')
  })

  test('a slower load balancer gets more time', () => {
    const [local, shared, dns] = [{}, { address: '10.0.0.50' }, { dns: { zone: 'example.com' } }].map(
      (door) => planKill({ ...fleet, ...door }, lookOf(['a']), 'a', {}),
    )

    expect([local, shared, dns].map(({ bounds }) => bounds.longestGapMs)).toEqual([1000, 6000, 120_000])
    expect([shared.sharedAddress, dns.forMs]).toEqual(['10.0.0.50', 180_000])
  })

  test('the fault outlasts the fleet’s wait and the limit for a move', () => {
    const lasts = (downAfterMs: number, bounds = {}) =>
      planKill({ ...fleet, downAfterMs }, lookOf(['a']), 'a', { bounds }).forMs

    expect([lasts(15_000), lasts(100_000), lasts(15_000, { moveGapMs: 90_000 })]).toEqual([
      60_000, 145_000, 105_000,
    ])
  })
})

describe('the fault ends early', () => {
  const away = lookOf([], { down: ['a'] })
  const worse = lookOf([], { down: ['a', 'b'] })
  const noHub = { ...away, hub: { name: 'hub', fault: 'silent' } }

  test.each([
    ['if another member stays down', lookOf(['a']), [worse, worse], 1000, true],
    ['not after one bad look', lookOf(['a']), [away, worse], 1000, false],
    ['not for a member that was down before', lookOf(['a'], { down: ['b'] }), [worse, worse], 1000, false],
    ['if the hub fails', lookOf(['a']), [noHub, noHub], 1000, true],
    ['if an application with another copy is silent', lookOf(['a', 'b']), [away], 20_000, true],
    ['not while one is moving', lookOf(['a']), [away], 50_000, false],
    ['if it does not arrive', lookOf(['a']), [away], 70_000, true],
  ])('%s', (_, before, observations, silentMs, ends) => {
    const now = { nowMs: silentMs, faultMs: 0, observations, clients: [{ app: 'web', records: [] }] }

    expect(whyToEndEarly(planKill(fleet, before, 'a', { force: true }), now) !== undefined).toBe(ends)
  })
})

describe('the verdict', () => {
  /** The fault lasts from 0 to 60 s. Requests fail during `outages`, in seconds. */
  function judged(on: string[], outages: number[][], { bounds = {}, app = {}, ...changes } = {}) {
    const records = Array.from({ length: 1000 }, (_, index) => {
      const atMs = index * 100 - 2000
      const fails = outages.some(([from, to]) => atMs >= from * 1000 && atMs < to * 1000)
      return { scheduledMs: atMs, startedMs: atMs, endedMs: atMs + 1, status: fails ? undefined : 201 }
    })
    const asked = { bounds, force: true, leaveDataBehind: true }
    return fleetReportOf(planKill(fleet, lookOf(on, { app }), 'a', asked), {
      afterwards: [],
      ...{ machines: ['m'], faultMs: 0, cutOffMs: 0, endedMs: 60_000, fullStrengthMs: 30_000 },
      during: [{ ...lookOf(['b'], { down: ['a'] }), atMs: 25_000 }],
      clients: [{ app: 'web', address: 'web:80', protocol: 'http', retried: 0, records, endedMs: 98_000 }],
      ...changes,
    })
  }
  const gradeOf = ({ judgement, survived }) => (judgement.passed ? 'passed' : survived ? 'missed' : 'failed')
  const moved = [[0, 20]]
  const lenient = { returnFailed: 1 }
  const waiting = { app: pinned, during: [lookOf([], { down: ['a'] })] }
  const deadProbe = { url: 'http://web/', records: [{ startedMs: 90_000, endedMs: 90_001 }], endedMs: 98_000 }

  test('names the data that was left behind', () => {
    expect(describeFleetDrill(judged(['a'], moved, { app: withData })).verdict).toContain('The data of web')
  })

  test('has the gap, the move and the return of an application', () => {
    const [app] = judged(['a'], [...moved, [70, 70.2]]).apps

    expect(app).toMatchObject({ hadToMove: true, servedOn: ['b'], servedElsewhereMs: 20_001 })
    expect(app.addresses[0].measured).toMatchObject({
      verdict: { failed: 202, longestGapMs: 20_100 },
      duringReturn: { sent: 380, failed: 2 },
    })
  })

  test.each([
    ['a move in time', ['a'], moved, {}, 'passed'],
    ['a slow move', ['a'], [[0, 50]], {}, 'missed'],
    ['a gap despite another copy', ['a', 'b'], [[0, 2]], {}, 'missed'],
    ['the same within the user’s limit', ['a', 'b'], [[0, 2]], { bounds: { longestGapMs: 3000 } }, 'passed'],
    ['too many failed requests', ['a'], moved, { bounds: { failedOverall: 0.1 } }, 'missed'],
    ['a failure during recovery', ['a'], [...moved, [70, 70.1]], {}, 'missed'],
    [
      'a load balancer that keeps using the member',
      ['a', 'b'],
      Array.from({ length: 60 }, (_, at) => [at, at + 0.5]),
      {},
      'missed',
    ],
    ['a slow return', ['a'], moved, { fullStrengthMs: 200_000 }, 'missed'],
    ['a slow move without a client', ['a'], [], { clients: [], bounds: { moveGapMs: 20_000 } }, 'missed'],
    ['a ready copy that never answers', ['a'], [[0, 60]], { bounds: { moveGapMs: 90_000 } }, 'failed'],
    ['no move', ['a'], moved, { during: [lookOf([], { down: ['a'] })] }, 'failed'],
    ['a fault that did not hit', ['a', 'b'], [], { during: [lookOf(['a', 'b'])] }, 'failed'],
    ['no return', ['a'], moved, { fullStrengthMs: undefined }, 'failed'],
    ['an address that does not come back', ['a'], [...moved, [70, 99]], { bounds: lenient }, 'failed'],
    ['a probe that does not come back', ['a'], moved, { probe: deadProbe }, 'failed'],
    ['a copy that is gone at the end', ['a'], moved, { afterwards: [lookOf([])] }, 'failed'],
    ['a pinned application that comes back', ['a'], [[0, 65]], waiting, 'passed'],
    ['one that does not', ['a'], [[0, 99]], waiting, 'failed'],
    ['an early end', ['a'], moved, { stoppedEarly: 'b went down too' }, 'failed'],
  ])('%s', (_, on, outages, changes, grade) => {
    expect(gradeOf(judged(on, outages, changes))).toBe(grade)
  })
})

test.concurrent.for([
  ['a web server without a page at /', () => httpServer((_, answer) => answer.writeHead(404).end()), 'http'],
  ['a web server that fails', () => httpServer((_, answer) => answer.writeHead(503).end()), undefined],
  ['a server for TLS', () => httpsServer({ key: pki.serverKey, cert: pki.serverCert }), 'tls'],
  ['a server that greets', () => createServer((socket) => socket.write('220 ready\r\n')), 'greeting'],
  ['a load balancer without a backend', () => createServer((socket) => socket.end()), undefined],
])('the client of %s', async ([, server, protocol], { expect, onTestFinished }) => {
  expect(await detectProtocol(await addressOf(server(), onTestFinished))).toBe(protocol)
})

describe('a whole drill', () => {
  /** `web` runs on `a`, and is on `b` half a second after the fault. */
  async function standIn({ onStart = () => {} } = {}) {
    const calls: string[] = []
    let faultMs: number | undefined
    const isMoving = () => faultMs !== undefined && nowMs() < faultMs + 500
    const server = httpServer((request, answer) => (isMoving() ? request.destroy() : answer.end()))
    const address = await addressOf(server)
    const stop = new AbortController()
    const context = {
      machines: ['m1', 'm2'],
      addresses: ['10.0.0.1', '10.0.0.2'],
      injector: {
        async start(machine) {
          calls.push(`start ${machine}`)
          onStart(machine, stop)
          faultMs = nowMs()
          return faultMs
        },
        stop: async (machine) => void calls.push(`stop ${machine}`),
      },
      observe: async () => lookOf(isMoving() ? [] : ['b'], { down: calls.includes('stop m1') ? [] : ['a'] }),
      remember: async (machines) => void calls.push(`remember ${machines}`),
      signal: stop.signal,
      timing: { pollIntervalMs: 50, returnWithinMs: 10_000, afterwardsMs: 200 },
    }
    const plan = planKill(fleet, lookOf(['a'], { address }), 'a', { forMs: 4000 })
    return { calls, run: () => partitionMember(context, plan, () => {}) }
  }
  const inOrder = ['remember m1,m2', 'start m1', 'start m2', 'stop m1', 'stop m2', 'remember ']

  test('stores its machines first, measures the move, and undoes the fault', async () => {
    const { calls, run } = await standIn()

    const { report, timeline } = await run()

    expect(calls).toEqual(inOrder)
    expect(report).toMatchObject({ survived: true, apps: [{ servedOn: ['b'] }] })
    expect(report.apps[0].addresses[0].measured.verdict.longestGapMs).toBeGreaterThan(400)
    expect(fleetPage(report, timeline)).not.toMatch(/NaN|undefined/)
  })

  test('undoes the fault when it is interrupted', async () => {
    const { calls, run } = await standIn({ onStart: (_, stop) => stop.abort() })

    await expect(run()).rejects.toMatchObject({ code: 'drill-stopped' })

    expect(calls).toEqual(inOrder)
  })

  test('undoes it on every machine if one cannot have it', async () => {
    const failure = new Error('nft is missing')
    const { calls, run } = await standIn({
      onStart: (machine) => {
        if (machine === 'm2') throw failure
      },
    })

    await expect(run()).rejects.toBe(failure)

    expect(calls).toEqual(inOrder)
  })
})
