import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { closeDeadSessions, ensureBalancer, setTargets } from '../../../src/clouds/local/network/balancer.ts'
import {
  answers,
  ask,
  cluster,
  home,
  one,
  servers,
  two,
  until,
  up,
  useHaproxy,
} from '../../e2e/support/haproxy.ts'

useHaproxy()

test('cuts nothing through a server that is slow for a moment, and all of it through one that stays silent', async () => {
  await ensureBalancer(home, cluster, [one])
  await up(['one'])
  const watch = ask('/watch', 20_000).then(
    () => 'ended well',
    () => 'cut',
  )
  await sleep(50)
  await setTargets(home, cluster, [one, two])
  await up(['one', 'two'])
  const [first] = servers
  if (first) first.checkTakesMs = 1_000
  await up(['two'])

  await sleep(1_500)
  await closeDeadSessions(home, cluster)
  expect(await Promise.race([watch, sleep(200, 'goes on')])).toBe('goes on')

  await sleep(3_000)
  await closeDeadSessions(home, cluster)
  expect(await Promise.race([watch, sleep(1_000, 'goes on')])).toBe('cut')
})

test('goes on to servers that are all too slow for their checks, and cuts nothing; never to one that is not ready', async () => {
  await ensureBalancer(home, cluster, [one, two])
  await up(['one', 'two'])
  for (const server of servers) {
    server.handshakeTakesMs = 2_000
    server.checkTakesMs = 1_000
  }
  await up([])
  // Longer than two of the patient checks.
  await sleep(12_000)
  const watch = ask('/watch', 30_000).then(
    () => 'ended well',
    () => 'cut',
  )

  const slowAnswers = async () => new Set(await Promise.all([1, 2, 3, 4].map(() => ask('/', 5_000))))
  expect(await slowAnswers()).toEqual(new Set(['one', 'two']))
  await sleep(1_100)
  await closeDeadSessions(home, cluster)
  expect(await Promise.race([watch, sleep(200, 'goes on')])).toBe('goes on')

  const [first, second] = servers
  if (first) first.ready = false
  await until(async () => !(await slowAnswers()).has('one'), 20_000)

  if (second) Object.assign(second, { handshakeTakesMs: 0, checkTakesMs: 0 })
  await up(['two'])
  expect(await answers(4)).toEqual(new Set(['two']))
  if (second) second.ready = false
  await until(
    () =>
      ask().then(
        () => false,
        () => true,
      ),
    12_000,
  )
})
