import { expect, test } from 'vitest'
import { appOnHub } from '../../../src/features/fleet/hub-objects.ts'
import { fleetProblems, planFleet, unroutableProblems } from '../../../src/features/fleet/plan.ts'
import { appStatus, fleetMargin } from '../../../src/features/fleet/status.ts'
import { appObjects } from './app.ts'

const app = { name: 'web', clusters: 1, objects: appObjects('web', { hasClaim: false }), exposed: [] }
const fleet = { name: 'shop', hub: 'hub', members: ['a', 'b'], drained: [], downAfterMs: 15_000, apps: [app] }
const registered = fleet.members.map((name) => ({
  name,
  state: 'up',
  isReached: true,
  isDrained: false,
  accessError: undefined,
}))
const current = {
  silent: new Map(),
  isNetworkOpen: true,
  isLoadBalancerCurrent: true,
  isEngineCurrent: true,
  registered,
  apps: new Map([['web', appOnHub(fleet, app, fleet.members).digest]]),
}
const stepsOf = (declared: object, seen: object) =>
  planFleet({ ...fleet, ...declared }, { ...current, ...seen }).steps.map(
    ({ action, name }) => `${action} ${name}`,
  )

test('a fleet that is as declared needs nothing', () => {
  expect(planFleet(fleet, current)).toEqual({ steps: [], problems: [] })
})

test('a new hub learns what runs before its engine starts', () => {
  expect(
    stepsOf({}, { isNetworkOpen: false, isEngineCurrent: false, registered: [], apps: new Map() }),
  ).toEqual([
    'open-network hub',
    'prepare-hub hub',
    'register-member a',
    'register-member b',
    'apply-app web',
    'start-engine hub',
  ])
})

test('a new member may bring a copy, so applications are applied again', () => {
  expect(stepsOf({ members: ['a', 'b', 'c'] }, {})).toEqual(['register-member c', 'apply-app web'])
})

test('a silent member is a warning and can be drained or removed; a silent hub is an error', () => {
  const silent = (name: string) => ({ silent: new Map([[name, 'no answer']]) })

  expect(planFleet(fleet, { ...current, ...silent('a') })).toMatchObject({
    steps: [],
    problems: [{ severity: 'warning' }],
  })
  expect(stepsOf({ drained: ['a'] }, silent('a'))).toEqual(['drain-member a'])
  expect(stepsOf({ members: ['b'] }, silent('a'))).toEqual(['apply-app web', 'remove-member a'])
  expect(planFleet(fleet, { ...current, ...silent('hub') })).toMatchObject({
    steps: [],
    problems: [{ severity: 'error' }],
  })
})

test.each([
  [{ members: ['hub'] }, 'members'],
  [{ members: ['a', 'a'] }, 'members'],
  [{ drained: ['a', 'b'] }, 'members'],
  [{ apps: [{ ...app, clusters: 3 }] }, 'app web'],
  [{ name: '../x' }, 'name'],
])('%j is refused', (change, path) => {
  expect(fleetProblems({ ...fleet, ...change })).toMatchObject([{ path }])
})

const [serves, absent] = [
  { exists: true, problem: undefined },
  { exists: false, problem: 'web is missing' },
]
const statusOf = (placement, copies: object) =>
  appStatus(fleet, app, { placement, copies: new Map(Object.entries(copies)), failures: [] })

test('an application is well once it serves where it was selected, and has left the members that answer', () => {
  const moving = { wanted: 1, selected: ['b'], held: ['a', 'b'] }

  expect(statusOf(moving, { a: serves, b: absent }).faults).toHaveLength(3)
  expect(statusOf(moving, { a: serves, b: serves }).faults).toEqual(['it is leaving a'])
  expect(statusOf(moving, { b: serves }).faults).toEqual([])
  expect(statusOf(undefined, { a: serves, b: absent }).faults).toEqual([])
})

test('without a hub, only the copies count towards the margin', () => {
  const facts = {
    silent: new Map(),
    registered,
    apps: [statusOf(undefined, { a: serves, b: absent })],
    loadBalancerErrors: [],
  }

  expect(fleetMargin(fleet, facts)).toBe(1)
  expect(
    fleetMargin(fleet, { ...facts, registered: registered.map((one) => ({ ...one, isReached: false })) }),
  ).toBe(0)
  expect(fleetMargin(fleet, { ...facts, hubError: 'down' })).toBe(0)
  expect(fleetMargin(fleet, { ...facts, silent: new Map([['b', 'down']]) })).toBe(0)
})

test('a restored hub is emptied first, and a deleted workload is applied again', () => {
  const empty = { isHubRestored: true, isEngineCurrent: false, registered: [], apps: new Map() }

  expect(stepsOf({}, empty).slice(0, 3)).toEqual(['reset-hub hub', 'prepare-hub hub', 'register-member a'])
  expect(stepsOf({}, { drifted: new Map([['web', 'it is missing']]) })).toEqual(['apply-app web'])
})

const exposing = (...ports: number[]) => ({
  apps: [
    { ...app, exposed: ports.map((port) => ({ namespace: 'web', service: 'web', port, frontPort: port })) },
  ],
})

test.each([
  ['exposing a Service', {}, exposing(80), ['member b']],
  ['exposing another port', exposing(80), exposing(80, 443), ['member b']],
  ['undraining it', { ...exposing(80), drained: ['b'] }, exposing(80), ['member b']],
  ['a new version', exposing(80), exposing(80), []],
  ['exposing a Service after a drain', { drained: ['b'] }, { ...exposing(80), drained: ['b'] }, []],
  ['undraining it in a fleet without addresses', { drained: ['b'] }, {}, []],
  ['removing it', {}, { ...exposing(80), members: ['a'] }, []],
])('while a member is down, %s is refused only if it would get no traffic', (_, former, wanted, refused) => {
  const observed = { registered, silent: new Map([['b', 'timed out']]) }

  const problems = unroutableProblems({ ...fleet, ...wanted }, { ...fleet, ...former }, observed)

  expect(problems).toMatchObject(refused.map((path) => ({ severity: 'error', path })))
})
