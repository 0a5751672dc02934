import { expect, test } from 'vitest'
import { smokeTestRunner, smokeTestSamples } from '../../src/agent/duties/periodic-smoke-test.ts'
import { runRequest } from '../../src/agent/tasks/smoke-test.ts'
import { createNamespace } from '../../src/kube/smoke-test/namespaces.ts'
import { standInApi } from '../kube/smoke-test/stand-in-api.ts'
import { declare } from '../operations/support.ts'

test('the trial moves from node to node, stays at a fault, and only sweeps once it is turned off', async () => {
  const { api, world } = await standInApi()
  const { cluster } = declare()
  let crashes = false
  const keeper = smokeTestRunner({
    api: async () => api,
    declared: async () => cluster,
    run: (request) => (crashes ? Promise.reject(new Error('killed')) : runRequest(api, request)),
  })
  async function afterFiveMinutes(): Promise<string | undefined> {
    for (let minute = 0; minute < 5; minute++) await keeper.tick()
    const labels = smokeTestSamples().find(([, , own]) => own?.step === 'pods')?.[2]
    return labels && `${labels.node} ${labels.result}`
  }

  expect(await afterFiveMinutes()).toBe('a passed')
  world.statusOf = ({ spec }) => (spec.nodeName === 'c' ? { phase: 'Failed', reason: 'Evicted' } : undefined)
  expect([await afterFiveMinutes(), await afterFiveMinutes()]).toEqual(['b failed', 'b failed'])
  world.statusOf = () => undefined
  expect([await afterFiveMinutes(), await afterFiveMinutes()]).toEqual(['b passed', 'c passed'])
  const created = (kind: string) => world.created.filter(({ path }) => path.endsWith(kind)).length
  expect([created('/namespaces'), created('/secrets')]).toEqual([3, 1])
  crashes = true
  expect(await afterFiveMinutes()).toBe('a failed')

  cluster.spec.periodicTrial = false
  await createNamespace(api)
  world.nowMs += 300_000
  expect(await afterFiveMinutes()).toBeUndefined()
  expect(world.namespaces()).toEqual([])
})

test.each([
  ['passed', 1],
  ['warning', 1],
  ['failed', 27],
])(
  'cluster-wide steps with the result %s run %i times a day, and stay in the metric',
  async (result, times) => {
    const { cluster } = declare()
    let fullRuns = 0
    const keeper = smokeTestRunner({
      api: async () => ({ list: async () => ({ items: [] }) }) as never,
      declared: async () => cluster,
      async run({ podsOnly }) {
        if (!podsOnly) fullRuns += 1
        return { findings: podsOnly ? {} : { namespace: { result, reason: '' } }, nodes: [] }
      },
    })

    for (let minute = 0; minute < 24 * 60; minute++) await keeper.tick()

    expect(fullRuns).toBe(times)
    expect(smokeTestSamples()[0][2]).toMatchObject({ step: 'namespace', result })
  },
)
