import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { applyCluster } from '../../src/operations/cluster/apply.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { planCluster } from '../../src/operations/cluster/plan.ts'
import { declared } from '../charts/support.ts'
import { declare, givePki, type TestOperation, testOperation } from './support.ts'

let setup: TestOperation
beforeEach(async () => {
  setup = testOperation()
  await givePki(setup.operation)
})
afterEach(() => {
  setup.remove()
  vi.unstubAllEnvs()
})

const web = { name: 'web', repository: 'https://charts.example.com', version: '1.2.3' }

test('a new cluster gets its charts after its machines, the pod network first', async () => {
  vi.stubEnv('CHART_CA', 'hunter2')
  const charts = [{ ...web, values: { ca: { fromEnv: 'CHART_CA' } } }]
  await createCluster(setup.operation, declared({ networking: { kind: 'cilium' }, charts }))

  const plan = await planCluster(setup.operation, 'try')

  expect(plan.steps.slice(-3)).toMatchObject([
    { action: 'set-group' },
    { release: 'cilium' },
    { release: 'web' },
  ])
  expect(plan.problems).toEqual([])
  expect(JSON.stringify(plan)).not.toContain('hunter2')
})

test('a missing reference, folder or values file stops the update before its first step', async () => {
  vi.stubEnv('CHART_VALUES', 'no mapping')
  const charts = [
    { ...web, values: { key: { fromEnv: 'CHART_UNSET' } }, valuesFrom: [{ fromEnv: 'CHART_VALUES' }] },
    { name: 'own', folder: 'missing' },
  ]
  await createCluster(setup.operation, declared({ charts }))

  const error = await applyCluster(setup.operation, 'try').catch((thrown) => thrown)

  expect(error.problems.map(({ path }: { path: string }) => path)).toEqual([
    'host.environment',
    'cluster.spec.charts[0].valuesFrom',
    'cluster.spec.charts[1]',
  ])
  expect(setup.cloud.done).toEqual([])
})

test('a restore and a cluster without charts plan none', async () => {
  await createCluster(setup.operation, declare())
  expect((await planCluster(setup.operation, 'try')).charts).toBeUndefined()

  await createCluster(setup.operation, declared({ charts: [web] }))
  expect((await planCluster(setup.operation, 'try', { keepsCharts: true })).charts).toBeUndefined()
})
