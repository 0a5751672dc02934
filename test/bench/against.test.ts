import { expect, test } from 'vitest'
import { compareRounds, measureAgainst } from '../../bench/against.ts'
import { holds, judgedValue } from '../../bench/measurement.ts'

const seconds = (name: string, value: number) => ({ name, unit: 's', values: [value], judged: 'median' })
const rounds = (...values: number[]) => values.map((value) => [seconds('Holdfast, healing', value)])

test('rounds are compared in pairs, so a host that slows down shows no gain or loss', () => {
  const [own, ratio] = compareRounds('replacement', '6c4e9d49', rounds(7, 21, 70), rounds(10, 30, 20))

  expect(own.values).toEqual([7, 21, 70])
  expect([judgedValue(ratio), ratio.atMost, holds(ratio)]).toEqual([0.7, 0.8, true])
})

test('against another commit than the released one, a figure must only be no slower', () => {
  const judge = (value: number) =>
    holds(compareRounds('replacement', '12345678', rounds(value), rounds(10))[1])

  expect([judge(10), judge(12)]).toEqual([true, false])
})

test('a figure that the other commit lacks misses its bound', () => {
  expect(holds(compareRounds('replacement', '6c4e9d49', rounds(1), [[]])[1])).toBe(false)
})

test("a baseline's ratio shows the noise, and has no bound", () => {
  const [, ratio] = compareRounds(
    'replacement',
    '6c4e9d49',
    [[seconds('kubeadm', 12)]],
    [[seconds('kubeadm', 10)]],
  )

  expect(ratio).toMatchObject({ values: [1.2], atMost: undefined })
})

test('the commits take turns at going first, and never have a cluster at the same time', async () => {
  const done: string[] = []
  const benchOf = (cluster: string) => ({
    cluster,
    rounds: 2,
    say() {},
    deleteCluster: async () => void done.push('delete'),
  })
  const run = async ({ cluster, rounds }) => [seconds('time', done.push(`${cluster} ${rounds}`))]

  await measureAgainst({ name: 'any', run }, benchOf('new'), { commit: 'c', bench: benchOf('old') })

  expect(done.join()).toBe('new 1,delete,old 1,delete,old 1,delete,new 1,delete')
})
