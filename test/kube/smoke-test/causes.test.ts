import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { KubeApiError } from '../../../src/kube/api/api.ts'
import {
  evaluateLog,
  evaluatePod,
  type PodFinding,
  undiscoveredIn,
  whyStuck,
} from '../../../src/kube/smoke-test/causes.ts'
import { failure, pass, refusal, warning } from '../../../src/kube/smoke-test/findings.ts'
import {
  nextNodePair,
  sample,
  toSmokeTestNode,
  unhealthyConditions,
  whyNoUntaintedNode,
} from '../../../src/kube/smoke-test/nodes.ts'

const cases = readFileSync(join(import.meta.dirname, 'causes.cases.txt'), 'utf8')
  .split(/^= /m)
  .slice(1)
  .map((block) => /^(.*)\n([\s\S]*)\n> ([^:\n]*)(?:: (.*))?/.exec(block).slice(1))

function judge(seen): PodFinding {
  if ('pod' in seen) return evaluatePod(seen.pod ?? undefined, seen.events)
  if ('log' in seen) return evaluateLog(seen.log, 'dns')
  if ('refused' in seen) return refusal('it', new KubeApiError(seen.refused[0], '', seen.refused[1]))
  if ('namespace' in seen) return failure(whyStuck(seen.namespace))
  const [unwell] = unhealthyConditions({ status: { conditions: seen.node } })
  return unwell ? warning(unwell) : pass('')
}

test.each(cases)('%s', (_, seen, expected, words = '') => {
  const { result, reason, isPending, needsOtherImage } = judge(parse(seen))

  const found = [result, isPending && 'waits', needsOtherImage && 'other image']
  expect(found.filter(Boolean).join(', ')).toBe(expected)
  expect(reason).toContain(words)
})

test('it finds the API groups that a namespace waits for', () => {
  const stale = (api: string) => `${api}: stale GroupVersion discovery: ${api}`
  const reason = `namespace x is stuck: DiscoveryFailed: Discovery failed for some groups, 2 failing: unable to retrieve the complete list of server APIs: ${stale('custom.metrics.k8s.io/v1beta2')}, ${stale('metrics.k8s.io/v1beta1')}`

  expect(undiscoveredIn(reason)).toEqual(['custom.metrics.k8s.io', 'metrics.k8s.io'])
  expect(undiscoveredIn('DELETE /api/v1/namespaces/x: no answer')).toEqual([])
})

const node = (name: string, { group = 'nodes', conditions = [], spec = {}, images = [] } = {}) =>
  toSmokeTestNode({
    metadata: { name, labels: { 'holdfast.dev/group': group } },
    spec,
    status: { images, conditions: [{ type: 'Ready', status: 'True' }, ...conditions] },
  })
const names = (nodes) => nodes.map(({ name }) => name)

test('a sample has every kind of node and those that are not well, and moves on', () => {
  const unwell = node('w9', { conditions: [{ type: 'PIDPressure', status: 'True' }] })
  const nodes = [node('w1'), node('w2'), node('w3'), unwell, node('x', { group: 'gpu' })]

  expect(names(sample(nodes, 3, 0))).toEqual(['w1', 'w9', 'x'])
  expect(names(sample(nodes, 3, 2))).toEqual(['w3', 'w9', 'x'])
  const [first, second] = [node('a', { group: 'a' }), node('b', { group: 'b' })]
  expect([0, 1].map((offset) => names(sample([first, second], 1, offset)))).toEqual([['a'], ['b']])
})

test('turns go round, also past a node that is gone', () => {
  const nodes = [node('a'), node('b'), node('d')]

  expect(['', 'c', 'e'].map((from) => names(nextNodePair(nodes, from)).join(''))).toEqual(['ab', 'da', 'ab'])
})

test('a cluster has no room if every node is tainted or cordoned', () => {
  const tainted = (effect: string) => node('m', { spec: { taints: [{ key: 'only-us', effect }] } })
  const cordoned = node('w', { spec: { unschedulable: true } })

  expect(whyNoUntaintedNode([tainted('NoSchedule'), cordoned])).toContain('only-us')
  expect(whyNoUntaintedNode([tainted('PreferNoSchedule'), cordoned])).toBeUndefined()
})

test("the sandbox image is not asked for BusyBox if it is too small, and keeps the node's name for it", () => {
  const imagesWith = (sizeBytes: number) =>
    node('n', { images: [{ names: ['mirror.example/pause:3.9'], sizeBytes }] }).images.map(
      ({ name, hasBusybox }) => `${name} ${hasBusybox}`,
    )

  expect(imagesWith(320_000)).toEqual(['holdfast.dev/busybox:1 true', 'mirror.example/pause:3.9 false'])
  expect(imagesWith(2_600_000)[0]).toBe('mirror.example/pause:3.9 true')
})

test('a pull that has not finished is no failure', () => {
  const state = { waiting: { reason: 'ContainerCreating' } }
  const pod = { spec: { nodeName: 'n' }, status: { containerStatuses: [{ name: 'trial', state }] } }
  const involvedObject = { fieldPath: 'spec.containers{trial}' }
  const after = (...reasons: string[]) =>
    evaluatePod(pod as never, reasons.map((reason) => ({ reason, involvedObject })) as never).result

  expect([after(), after('Pulling'), after('Pulling', 'Pulled')]).toEqual(['failed', 'warning', 'failed'])
})
