import { expect, test } from 'vitest'
import { backoffKeeper } from '../../../src/control-plane/kubeadm/agent/master/backoff.ts'

const gate = { attempt: async (_, remedy) => remedy?.act() }

/** One round every ten seconds. `r`: the apiserver runs. `-`: it waits, and so does etcd. `e`: only etcd is up. `a`: only the apiserver is. */
test.each([
  ['it waits when etcd returns', '--e', [2]],
  ['it gives up just after etcd has returned', '-rre', [3]],
  ['it hung during the outage, and exits afterwards', 'raare', [4]],
  ['it keeps crashing afterwards', '-eeee', [1]],
  ['there are two outages', '-er-e', [1, 4]],
  ['etcd is still down', '----', []],
  ['it crashes although etcd was never down', 'reee', []],
  ['it crashes long after the outage', '-rrrrrrre', []],
])('the back-off of an apiserver, if %s', async (_, rounds, expected) => {
  let at = 0
  const ended: number[] = []
  const apiserver = {
    isWaiting: () => '-e'.includes(rounds[at]),
    hasEtcd: async () => 're'.includes(rounds[at]),
    removeExited: async () => ended.push(at) > 0,
  }
  const keep = backoffKeeper(gate, apiserver, () => at * 10_000)

  for (; at < rounds.length; at++) await keep()

  expect(ended).toEqual(expected)
})
