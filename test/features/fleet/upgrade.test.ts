import { describe, expect, test } from 'vitest'
import { planFleetUpgrade } from '../../../src/features/fleet/upgrade/plan.ts'
import { readTurn, writeTurn } from '../../../src/features/fleet/upgrade/record.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'

function plan({ members = ['a', 'b'], drained = [], ...facts } = {}) {
  const { turns, problems } = planFleetUpgrade(
    { name: 'shop', hub: 'hub', members, drained },
    { version: '1.37.3', outdated: ['hub', ...members], foreign: [], failing: [], ...facts },
  )
  return {
    turns: turns.map(({ cluster, steps }) => `${cluster}: ${steps.map(({ action }) => action).join(' ')}`),
    problems: problems.map(({ severity, path }) => `${severity} ${path}`),
  }
}

const whole = 'drain-member wait-for-apps upgrade-cluster undrain-member wait-for-fleet'
const whileDrained = 'wait-for-apps upgrade-cluster update-fleet wait-for-fleet'
const inPlace = 'upgrade-cluster update-fleet wait-for-fleet'
const ownDrainOf = (cluster: string) => ({ drained: [cluster], unfinished: { cluster, isOwnDrain: true } })

describe('the plan', () => {
  test.each([
    ['members one at a time, then the hub', {}, [`a: ${whole}`, `b: ${whole}`, `hub: ${inPlace}`]],
    ['clusters that have the version are left alone', { outdated: ['b'] }, [`b: ${whole}`]],
    ['without work, a broken fleet is no error', { outdated: [], failing: ['down'] }, []],
    [
      'a member that the user drained goes first, and stays drained',
      { members: ['a', 'b', 'c'], drained: ['c'], outdated: ['a', 'c'] },
      [`c: ${whileDrained}`, `a: ${whole}`],
    ],
    [
      'an unfinished member goes first, although the fleet does not work without it',
      { ...ownDrainOf('b'), failing: ['b does not answer'] },
      [`b: ${whole}`, `a: ${whole}`, `hub: ${inPlace}`],
    ],
    [
      'a member that was upgraded but not undrained is validated and undrained',
      { ...ownDrainOf('a'), outdated: ['b'] },
      ['a: upgrade-cluster undrain-member wait-for-fleet', `b: ${whole}`],
    ],
    [
      'an interruption does not make the user’s drain the upgrade’s own',
      { drained: ['a'], unfinished: { cluster: 'a', isOwnDrain: false }, outdated: ['a'] },
      [`a: ${whileDrained}`],
    ],
    [
      'a member that was undrained after an interruption is drained again',
      { unfinished: { cluster: 'a', isOwnDrain: false }, outdated: ['a'] },
      [`a: ${whole}`],
    ],
    [
      'an unfinished hub is validated',
      { unfinished: { cluster: 'hub', isOwnDrain: false }, outdated: [] },
      [`hub: ${inPlace}`],
    ],
  ])('%s', (_, given, turns) => {
    expect(plan(given)).toEqual({ turns, problems: [] })
  })

  test('a foreign member is skipped with a warning, and takes the applications of the other', () => {
    expect(plan({ foreign: ['b'], outdated: ['a'] })).toEqual({
      turns: [`a: ${whole}`],
      problems: ['warning b'],
    })
  })

  test.each([
    ['a fleet that does not work', { failing: ['down'] }, 'error shop'],
    [
      'the same if the unfinished cluster has left',
      { failing: ['down'], unfinished: { cluster: 'gone', isOwnDrain: true } },
      'error shop',
    ],
    ['the only member', { members: ['a'] }, 'error a'],
    ['the only member that is not drained', { drained: ['a'] }, 'error b'],
  ])('refuses %s', (_, given, problem) => {
    expect(plan(given).problems).toEqual([problem])
  })
})

describe('the record', () => {
  const key = 'fleet_shop/upgrade/turn.json'
  /** Every later release has to read this. */
  const version1 = '{"version":1,"cluster":"a","isOwnDrain":true}'

  test('of version 1 opens, and is removed', async () => {
    const store = openMemoryStore()
    await store.put(key, version1)

    expect(await readTurn(store, 'shop')).toEqual({ cluster: 'a', isOwnDrain: true })
    await writeTurn(store, 'shop', undefined)
    expect(await store.list('')).toEqual([])
  })

  test('of a newer release is refused', async () => {
    const store = openMemoryStore()
    await store.put(key, version1.replace('1', '2'))

    await expect(readTurn(store, 'shop')).rejects.toMatchObject({ code: 'format-too-new' })
  })
})
