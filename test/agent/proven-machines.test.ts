import { beforeEach, expect, test } from 'vitest'
import { provenMachines } from '../../src/agent/proven-machines.ts'
import type { Machine } from '../../src/core/inventory.ts'

let nowMs: number
/** What the cloud answers, one after the other; the last answer stays. */
let answers: string[][]
let machines: () => Promise<string[]>

beforeEach(() => {
  nowMs = 0
  const list = async () => {
    const ids = (answers.length > 1 ? answers.shift() : answers[0]) ?? []
    return ids.map((id) => ({ id }) as Machine)
  }
  const sleep = async (ms: number) => {
    nowMs += ms
  }
  const proven = provenMachines(list, 'me', { now: () => nowMs, sleep })
  machines = async () => (await proven()).map(({ id }) => id).sort()
})

test.each([
  ['the first answer', [['me'], ['me', 'other']]],
  ['the second answer', [['me', 'other'], ['me'], ['me', 'other']]],
])('a machine that only %s lacks is alive', async (_, given) => {
  answers = given

  expect(await machines()).toEqual(['me', 'other'])
})

test('a machine that two answers lack is dead, a quarter of a second after the first', async () => {
  answers = [['me', 'other']]
  await machines()
  nowMs += 300
  const killedMs = nowMs
  answers = [['me']]

  expect(await machines()).toEqual(['me'])
  expect(nowMs - killedMs).toBe(250)
})

test('where nothing changes the answer comes at once', async () => {
  answers = [['me', 'other']]
  await machines()
  nowMs += 500
  const askedMs = nowMs

  await machines()

  expect(nowMs).toBe(askedMs)
})

test('an answer without the machine that asks is none', async () => {
  answers = [[]]

  await expect(machines()).rejects.toMatchObject({ code: 'listing-incomplete' })
})
