import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { scratch } from '../assets/scratch.ts'
import { fileWith } from '../kube/settings/support.ts'
import { runAt } from './support/operator.ts'

test("the plan lets Kubernetes' own programs judge flags, gates and fields", async () => {
  const computer = await scratch()
  const spec = {
    apiServer: { extraArgs: { 'event-ttl': '2h', 'request-timout': '30s' } },
    controllerManager: { extraArgs: { 'kube-api-qps': 'many' } },
    scheduler: { extraArgs: { v: 2 } },
    etcd: { extraArgs: { 'heartbeat-intervall': 200 } },
    featureGates: { ContextualLoging: true },
    kubelet: { maxPods: 50 },
    kubeProxy: { metricsBindAdress: '0.0.0.0' },
  }
  writeFileSync(join(computer, 'try.yaml'), fileWith(spec, { kubelet: { maxPods: 'many' } }))
  await runAt(computer, ['create', '-f', join(computer, 'try.yaml')])

  const { out } = await runAt(computer, ['update', 'cluster', 'try', '--output=json'])

  const refused = JSON.parse(out).problems.filter(({ path }) => !path.startsWith('host.'))
  expect(refused.map(({ path, message, remedy }) => `${path}: ${message} ${remedy}`)).toEqual([
    expect.stringMatching(/apiServer.extraArgs\[1\].*unknown flag.*request-timeout\?/),
    expect.stringMatching(/featureGates.*ContextualLogging\?/),
    expect.stringMatching(/controllerManager.extraArgs\[0\].*"many"/),
    expect.stringMatching(/etcd.extraArgs\[0\].*heartbeat-interval\?/),
    expect.stringMatching(/kubeProxy.*unknown field "metricsBindAdress"/),
    expect.stringMatching(/groups\[1\].spec.kubelet.*maxPods/),
  ])
})
