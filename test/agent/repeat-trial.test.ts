import { expect, test } from 'vitest'
import { trialKeeper, trialSamples } from '../../src/agent/duties/repeat-trial.ts'
import { createNamespace } from '../../src/kube/trial/namespaces.ts'
import { inTurn } from '../../src/kube/trial/nodes.ts'
import { patientLimits, runTrial } from '../../src/kube/trial/trial.ts'
import { standInApi } from '../kube/trial/stand-in-api.ts'
import { declare } from '../operations/support.ts'

test('the trial moves from node to node, stays at a fault, and only sweeps once it is turned off', async () => {
  const { api, world } = await standInApi()
  const { cluster } = declare()
  let crashes = false
  const keeper = trialKeeper({
    api: async () => api,
    declared: async () => cluster,
    run: async ({ networking, from }) =>
      crashes
        ? Promise.reject(new Error('killed'))
        : runTrial(api, { networking, limits: patientLimits, choose: (nodes) => inTurn(nodes, from) }),
  })
  async function afterFiveMinutes(): Promise<string | undefined> {
    for (let minute = 0; minute < 5; minute++) await keeper.tick()
    const labels = trialSamples().find(([, , own]) => own?.step === 'pods')?.[2]
    return labels && `${labels.node} ${labels.result}`
  }

  expect(await afterFiveMinutes()).toBe('a passed')
  world.statusOf = ({ spec }) => (spec.nodeName === 'c' ? { phase: 'Failed', reason: 'Evicted' } : undefined)
  expect([await afterFiveMinutes(), await afterFiveMinutes()]).toEqual(['b failed', 'b failed'])
  world.statusOf = () => undefined
  expect([await afterFiveMinutes(), await afterFiveMinutes()]).toEqual(['b passed', 'c passed'])
  crashes = true
  expect(await afterFiveMinutes()).toBe('a failed')

  cluster.spec.periodicTrial = false
  await createNamespace(api)
  world.nowMs += 300_000
  expect(await afterFiveMinutes()).toBeUndefined()
  expect(world.namespaces()).toEqual([])
})
