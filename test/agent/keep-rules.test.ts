import { expect, test } from 'vitest'
import { kubeProxyKeeper } from '../../src/agent/node/keep-rules.ts'
import { testGate } from './actions/test-gate.ts'

/** The rounds in which it restarts kube-proxy. */
async function restartsFor(hasRules: boolean[], failingRound = -1) {
  const restarted: number[] = []
  let round = 0
  const { gate, clock } = testGate()
  const check = kubeProxyKeeper(
    async () => hasRules[round],
    async () => {
      if (round === failingRound) throw new Error('containerd does not answer')
      restarted.push(round)
    },
    gate,
  )
  for (; round < hasRules.length; round++, clock.ms += 15_000) await check().catch(() => {})
  return restarted
}

test('kube-proxy restarts once each time that its rules vanish, and is left alone until it had some', async () => {
  expect(await restartsFor([false, false, true, false, false, true, false])).toEqual([3, 6])
})

test('one listing that misses the rules does not restart kube-proxy', async () => {
  const listings = [true, false, true]
  const check = kubeProxyKeeper(
    async () => listings.shift(),
    () => expect.unreachable(),
    testGate().gate,
  )

  await check()
  await check()
})

test('a restart that fails is repeated', async () => {
  expect(await restartsFor([true, false, false, false], 1)).toEqual([2])
})
