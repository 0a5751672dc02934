import { expect, test } from 'vitest'
import { serviceRulesKeeper } from '../../src/agent/node/service-rules.ts'

test('kube-proxy is restarted once each time that its table vanishes, and never before it had one', async () => {
  const [flushed, whole] = ['table ip holdfast\n', 'table ip holdfast\ntable ip kube-proxy\n']
  const observed = [flushed, flushed, whole, flushed, flushed, whole, '']
  const restarts: number[] = []
  let round = 0
  const check = serviceRulesKeeper(
    async () => observed[round],
    async () => void restarts.push(round),
  )

  for (; round < observed.length; round++) await check()

  expect(restarts).toEqual([3, 6])
})
