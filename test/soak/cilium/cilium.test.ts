import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { parseAllDocuments, stringify } from 'yaml'
import { ensure, isReady, nodes, targetOf } from '../../e2e/support/client.ts'
import { drill } from '../../e2e/support/drills.ts'
import { askJson, mustRun } from '../../e2e/support/holdfast.ts'
import { kubectl, mustKubectl } from '../../e2e/support/kubectl.ts'
import { machinesOf } from '../../e2e/support/machines.ts'
import { base, clusterName } from '../../e2e/support/place.ts'
import { deployProbe, loadProbe, probeImage, probes, servicesWork } from '../../e2e/support/probe.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { helmBinary } from '../charts/support.ts'
import { builtValues, chartFolder, writeCiliumImage } from './image.ts'

const minutes = 60_000
let image: string

beforeAll(async () => {
  await helmBinary()
  image = await writeCiliumImage(join(base, 'cilium'))
}, 40 * minutes)

test('a new cluster with the preset becomes valid', { timeout: 20 * minutes }, async () => {
  const create = `create cluster ${clusterName} --networking cilium --dry-run -o yaml`.split(' ')
  const [cluster, ...groups] = parseAllDocuments(await mustRun(create)).map((one) => one.toJS())
  const folder = await chartFolder()
  cluster.spec.charts = [{ name: 'cilium', folder, values: await builtValues() }]
  const file = join(base, 'cilium.yaml')
  writeFileSync(file, [cluster, ...groups].map((one) => stringify(one)).join('---\n'))

  await mustRun(['create', '-f', file])
  await mustRun(['update', 'cluster', clusterName, '--yes'], 10 * minutes)
  await mustRun(['load', 'image', image, '--name', clusterName], 10 * minutes)
  rmSync(image)
  await mustRun(['up', clusterName, '--wait', '8m'], 10 * minutes)

  expect((await nodes(targetOf(clusterName))).map(isReady)).toEqual([true, true, true, true])
  expect(await askJson(['update', 'cluster', clusterName])).toMatchObject({ steps: [] })
})

test('Cilium carries the traffic of pods between machines', async () => {
  await loadProbe()
  await deployProbe()

  await servicesWork(clusterName, 4 * minutes)

  expect(await mustKubectl(['get', 'ciliumendpoints', '-o', 'name'])).toContain('on-workers')
})

test('a hostPort leads to its pod', async () => {
  const target = targetOf(clusterName)
  const ports = [{ containerPort: 8080, hostPort: 18080 }]
  await ensure(target, '/api/v1/namespaces/default/pods', {
    metadata: { name: 'on-host' },
    spec: { containers: [{ name: 'probe', image: probeImage, imagePullPolicy: 'Never', ports }] },
  })
  const [worker] = await machinesOf('node')

  await eventually('it answers', minutes, async () => {
    const answer = await fetch(`http://${worker.address}:18080/`, { signal: AbortSignal.timeout(2_000) })
    expect((await answer.text()).trim()).toBe('on-host')
  })
})

test('a master is killed: no write is lost, and its successor joins the pod network', async () => {
  await drill('kill-master', '--slo', 'full-strength=6m')

  await mustRun(['validate', 'cluster', clusterName, '--wait', '6m'], 7 * minutes)
  await servicesWork(clusterName, 4 * minutes)
})

test('Cilium enforces a NetworkPolicy', async () => {
  const target = targetOf(clusterName)
  const [[from], [to]] = [await probes(target, 'on-masters'), await probes(target, 'on-workers')]
  const ask = () =>
    kubectl(['exec', from.metadata.name, '--', '/probe', 'get', `http://${to.status.podIP}:8080/`, '2s'])
  expect((await ask()).code).toBe(0)

  await ensure(target, '/apis/networking.k8s.io/v1/namespaces/default/networkpolicies', {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name: 'closed' },
    spec: { podSelector: { matchLabels: { app: 'on-workers' } }, policyTypes: ['Ingress'] },
  })

  await eventually('the pod is closed', minutes, async () => expect((await ask()).code).not.toBe(0))
  await mustKubectl(['delete', 'networkpolicy', 'closed'])
  await eventually('the pod is open again', minutes, async () => expect((await ask()).code).toBe(0))
})
