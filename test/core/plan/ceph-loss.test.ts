import { expect, test } from 'vitest'
import { dataLoss } from '../../../src/core/plan/data-loss.ts'

const pool = { namespace: 'ceph', failureDomain: 'host', copies: 3, copiesPerDomain: 1, minToServe: 2 }
const pools = [
  { ...pool, owner: 'replicated', minToSurvive: 1 },
  { ...pool, owner: 'coded', minToSurvive: 2 },
]
const osds = [...'abcd'].map((node) => ({ namespace: 'ceph', name: `osd-${node}`, node, labels: {} }))
const data = { volumes: [], pods: [], daemons: [], ceph: { pools, osds, monitors: [] } }

test.each([
  ['', []],
  ['ab', []],
  ['abc', ['coded']],
  ['abcd', ['replicated', 'coded']],
  ['bcd', []],
])('if "%s" of four hosts go without a replacement, a takes the pools %j with it', (leaving, lost) => {
  const losses = dataLoss({ machine: { id: 'a' }, data, leaving: [...leaving] })

  expect(losses).toEqual(lost.map((name) => ({ kind: 'ceph-pool', name })))
})
