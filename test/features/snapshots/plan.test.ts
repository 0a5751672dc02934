import { expect, test } from 'vitest'
import { nameOf } from '../../../src/features/snapshots/objects.ts'
import { planRestore } from '../../../src/features/snapshots/plan.ts'

const of = (apiVersion: string, kind: string, rest = {}, metadata = {}) => ({
  apiVersion,
  kind,
  metadata: { name: 'x', uid: kind, ...metadata },
  ...rest,
})

function plan(past, { live = [], ...facts } = {}) {
  const items = past.map((object) => ({
    object,
    resource: { isCustom: object.apiVersion.startsWith('example') },
  }))
  const present = new Map(live.map((object) => [nameOf(object), object]))
  return planRestore({
    namespace: 'shop',
    past: items,
    live: present,
    named: [],
    volumes: new Map(),
    nowMs: 100_000,
    ...facts,
  } as never)
}

test('overwriting does not scale down a StatefulSet that would delete its claims', () => {
  const set = (replicas: number, whenScaled: string) =>
    of('apps/v1', 'StatefulSet', {
      spec: { replicas, minReadySeconds: replicas, persistentVolumeClaimRetentionPolicy: { whenScaled } },
    })
  const replicasWith = (policy: string) =>
    plan([set(3, policy)], { live: [set(5, policy)], overwrites: true })[0].object.spec.replicas

  expect(['Delete', 'Retain'].map(replicasWith)).toEqual([5, 3])
})

test('what could act on the original is skipped in a copy, unless it is named', () => {
  const past = [
    of('v1', 'Secret', { type: 'helm.sh/release.v1' }),
    of('networking.k8s.io/v1', 'Ingress'),
    of('example.com/v1', 'Widget'),
  ]
  const actions = (facts) => plan(past, facts).map(({ action }) => action)

  expect(actions({})).toEqual(['create', 'create', 'create'])
  expect(actions({ isBeside: true, named: ['widget.example.com/x'] })).toEqual(['skip', 'skip', 'create'])
})

test('nothing that may have finished runs again', () => {
  const job = (status, ttlSecondsAfterFinished?: number) =>
    of('batch/v1', 'Job', { spec: { template: { metadata: {} }, ttlSecondsAfterFinished }, status })
  const done = {
    conditions: [{ type: 'Complete', status: 'True', lastTransitionTime: new Date(0).toISOString() }],
  }

  const steps = plan([
    job({}),
    job(done, 200),
    job(done, 50),
    of('v1', 'Pod', { spec: { restartPolicy: 'Never' } }),
  ])

  expect(steps.map(({ action, object }) => [action, object.spec.suspend])).toEqual([
    ['create', true],
    ['create', true],
    ['skip', undefined],
    ['skip', undefined],
  ])
})

test('a custom resource has its status from the start, and keeps the live one if it is overwritten', () => {
  const widget = (size: number) => of('example.com/v1', 'Widget', { spec: { size }, status: { size } })

  expect(plan([widget(1)])[0].object.status).toEqual({ size: 1 })
  expect(plan([widget(1)], { live: [widget(2)], overwrites: true })[0].object).toMatchObject({
    spec: { size: 1 },
    status: { size: 2 },
  })
})

test('a ReplicaSet that its living Deployment has removed stays away', () => {
  const deployment = of('apps/v1', 'Deployment')
  const set = of(
    'apps/v1',
    'ReplicaSet',
    {},
    {
      ownerReferences: [
        { ...deployment.metadata, apiVersion: 'apps/v1', kind: 'Deployment', controller: true },
      ],
    },
  )
  const kinds = (live) => plan([deployment, set], { live }).map(({ object }) => object.kind)

  expect([kinds([]), kinds([deployment])]).toEqual([['ReplicaSet', 'Deployment'], ['Deployment']])
})
