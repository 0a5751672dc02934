import { expect, test } from 'vitest'
import { apiServices, nodeConditions, noStuckNamespaces } from '../../../src/control-plane/checks/list.ts'
import { statusOf } from '../../../src/control-plane/checks/verdict.ts'
import { contextOf, healthy } from './support.ts'

test('conditions of nodes, APIServices and namespaces are failures that name their objects', async () => {
  const observed = healthy()
  const run = () =>
    Promise.all(
      [nodeConditions, apiServices, noStuckNamespaces].map((check) => check.run(contextOf(observed))),
    )
  const available = (name: string, status: string) => ({
    metadata: { name },
    status: { conditions: [{ type: 'Available', status, reason: 'MissingEndpoints' }] },
  })
  const deleted = (name: string, agoMs: number) => ({
    metadata: { name, deletionTimestamp: new Date(Date.now() - agoMs).toISOString() },
  })
  const services = [available('v1.apps', 'True')]
  const namespaces = [{ metadata: { name: 'default' } }, deleted('going', 10_000), deleted('ending', 60_000)]
  observed.objects = {
    '/apis/apiregistration.k8s.io/v1/apiservices': services,
    '/api/v1/namespaces': namespaces,
    '/api/v1/namespaces/ending/pods': [{ metadata: { name: 'slow' } }],
    '/api/v1/namespaces/held/pods': [{ metadata: { name: 'db', finalizers: ['example.com/gone'] } }],
  }
  expect((await run()).map(statusOf)).toEqual(['passed', 'passed', 'passed'])

  observed.nodes[3].status.conditions.push({ type: 'DiskPressure', status: 'True' })
  services.push(available('v1.example.com', 'False'))
  namespaces.push(deleted('shop', 60_000), deleted('held', 600_000))

  expect(await run()).toEqual(
    [
      /^nodes-1: DiskPressure/,
      /^v1.example.com: MissingEndpoints/,
      /^namespace shop .*; namespace held .*db \(example.com\/gone\)$/,
    ].map((reason) => ({
      ok: false,
      reason: expect.stringMatching(reason),
    })),
  )
})

test.each([
  ['is unknown for five minutes', 60_000, [], 'not-checked'],
  [
    'is unknown after a request timed out',
    90_000,
    [{ type: 'NamespaceDeletionContentFailure', status: 'True' }],
    'not-checked',
  ],
  ['is stuck after that', 400_000, [], 'failed'],
  [
    'is stuck once it has an obstacle',
    60_000,
    [{ type: 'NamespaceContentRemaining', status: 'True' }],
    'failed',
  ],
])('a namespace that Kubernetes is emptying %s', async (_, agoMs, conditions, status) => {
  const observed = healthy()
  const metadata = { name: 'large', deletionTimestamp: new Date(Date.now() - agoMs).toISOString() }
  observed.objects = {
    '/api/v1/namespaces': [{ metadata, spec: { finalizers: ['kubernetes'] }, status: { conditions } }],
  }

  const result = await noStuckNamespaces.run(contextOf(observed))

  expect([statusOf(result), result.reason]).toEqual([status, expect.stringContaining('large')])
})
