import { beforeAll, expect, test } from 'vitest'
import { call, ensure, get, targetOf } from './support/client.ts'
import { askJson } from './support/holdfast.ts'
import { inside, machinesOf } from './support/machines.ts'
import { clusterName } from './support/place.ts'
import { deployProbe, probes, servicesWork } from './support/probe.ts'
import { sharedCluster } from './support/state.ts'

beforeAll(async () => {
  await sharedCluster()
})

test('Services of pods on other machines are reached by their names, from masters and from the worker', async () => {
  await deployProbe()

  await servicesWork()
})

test('every step of the trial passes', async () => {
  const words = ['validate', 'cluster', clusterName, '--wait', '2m']
  const { checks } = await askJson<{ checks: { name: string; note?: string }[] }>(words)

  const steps = checks.filter(({ name }) => name.startsWith('trial-'))
  expect(steps).toHaveLength(7)
  expect(steps.filter(({ note }) => note)).toEqual([])
})

test('machines themselves reach Services, as an apiserver does that calls a webhook', async () => {
  const path = '/api/v1/namespaces/default/services/on-workers'
  const { spec } = await get<{ spec: { clusterIP: string } }>(targetOf(clusterName), path)
  const [worker] = await probes(targetOf(clusterName), 'on-workers')
  const script = `fetch('http://${spec.clusterIP}/').then((answer) => answer.text()).then(console.log)`

  for (const machine of await machinesOf('master')) {
    const answer = await inside(machine, `/opt/holdfast/node -e "${script}"`)
    expect(answer.trim()).toBe(worker?.metadata.name)
  }
})

test('what is written here is still there at the end of all these tests', async () => {
  const target = targetOf(clusterName)
  const path = '/api/v1/namespaces/default/configmaps'
  const metadata = { name: 'canary' }

  await ensure(target, path, { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { sings: 'yes' } })

  expect((await get<{ data: object }>(target, `${path}/canary`)).data).toEqual({ sings: 'yes' })
  expect((await call(target, 'GET', `${path}/no-such-bird`)).status).toBe(404)
})
