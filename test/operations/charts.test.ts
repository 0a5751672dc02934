import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import * as recipe from '../../src/assets/recipe.ts'
import { applyCluster } from '../../src/operations/cluster/apply.ts'
import { changeCluster } from '../../src/operations/cluster/change.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { planCluster } from '../../src/operations/cluster/plan.ts'
import { readInputs } from '../../src/state/store/settings.ts'
import { declared } from './charts/support.ts'
import { declare, givePki, type TestOperation, testOperation } from './support.ts'

let setup: TestOperation
beforeEach(async () => {
  vi.spyOn(recipe, 'obtain').mockRejectedValue(new Error('there is no Helm'))
  setup = testOperation()
  await givePki(setup.operation)
})
afterEach(() => {
  setup.remove()
  vi.unstubAllEnvs()
  vi.restoreAllMocks()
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

test('no chart holds up a change of machines', async () => {
  const charts = [
    { ...web, values: { key: { fromEnv: 'CHART_UNSET' } } },
    { name: 'own', folder: 'missing' },
  ]
  await createCluster(setup.operation, declared({ networking: { kind: 'cilium' }, charts }))
  const shown = await changeCluster(setup.operation, 'try', (same) => same, { apply: false })
  setup.cloud.before = () => Promise.reject(new Error('the first step began'))

  const changing = changeCluster(setup.operation, 'try', (same) => same, { apply: true })

  await expect(changing).rejects.toThrow('the first step began')
  expect(shown.steps.filter((step) => 'release' in step)).toEqual([])
})

test('a change of machines keeps the stored texts of charts', async () => {
  vi.stubEnv('CHART_KEY', 'stored')
  await createCluster(
    setup.operation,
    declared({ charts: [{ ...web, values: { key: { fromEnv: 'CHART_KEY' } } }] }),
  )
  await (await planCluster(setup.operation, 'try')).settings.store()
  vi.stubEnv('CHART_KEY', 'of another shell')

  await applyCluster(setup.operation, 'try', { keepsCharts: true })

  expect(await readInputs(setup.operation.store, 'try')).toMatchObject({ $CHART_KEY: { text: 'stored' } })
})

test('a missing Helm stops a new cluster, but not the repair of one whose API is down', async () => {
  await createCluster(setup.operation, declared({ charts: [web] }))
  setup.cloud.before = () => Promise.reject(new Error('the first step began'))
  await expect(applyCluster(setup.operation, 'try')).rejects.toThrow('there is no Helm')

  setup.cloud.inventory.volumes.push({ id: 'a-main', seat: 'a', etcd: 'main', zone: 'a', sizeGib: 1 })

  await expect(applyCluster(setup.operation, 'try')).rejects.toThrow('the first step began')
})
