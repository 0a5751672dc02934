import { expect, test } from 'vitest'
import { namesToCertify } from '../../../src/core/plan/api-route.ts'
import { type HostNode, mastersToUntaint, taintsNewMasters } from '../../../src/core/plan/host-node.ts'
import { master, seenWith } from '../../control-plane/kubeadm/seen.ts'

type Nodes = Record<string, Partial<HostNode>>

test.each<[string, Nodes, string, boolean]>([
  ['a worker remains', {}, 'abc', true],
  ['the first master has none', { a: { isTainted: false } }, 'abc', false],
  ['every node becomes a master', {}, 'abcd', false],
  ['the last worker is reserved', { d: { isReserved: true } }, 'abc', false],
  [
    'the last worker replaces a dead master',
    { b: master, c: { ...master, unreachable: 'off' } },
    'abd',
    false,
  ],
  ['a master that leaves becomes a worker', { b: master, c: master }, 'abd', true],
])('the taint of new masters if %s', (_, nodes, wanted, expected) => {
  expect(taintsNewMasters(seenWith({ nodes }).nodes, [...wanted])).toBe(expected)
})

test.each<[string, Nodes, string]>([
  ['the last worker leaves', { b: master, c: master }, 'abc'],
  ['another worker stays', { b: master }, ''],
  ['a master runs pods', { b: master, c: { ...master, isTainted: false } }, ''],
])('masters that lose their taint if %s', (_, nodes, expected) => {
  expect(mastersToUntaint(seenWith({ nodes }).nodes, ['d']).map(({ name }) => name)).toEqual([...expected])
})

test("new certificates keep every name of the masters' present ones", () => {
  const seen = seenWith({
    nodes: {
      a: { certificateNames: ['a', 'kubernetes', 'kubernetes.default.svc', '10.0.0.1', '10.0.0.100'] },
      b: { ...master, certificateNames: ['API.example.com'] },
      d: { certificateNames: ['left-over'] },
    },
  })

  expect(namesToCertify(seen, ['a', 'b', 'c']).sort()).toEqual([
    '10.0.0.1',
    '10.0.0.100',
    '10.0.0.2',
    '10.0.0.3',
    '127.0.0.1',
    'a',
    'api.example.com',
    'api.shop.internal',
  ])
})
