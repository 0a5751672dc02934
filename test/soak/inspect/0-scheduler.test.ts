import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { execa } from 'execa'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { kubernetesRecipe } from '../../../src/assets/catalog.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import type { Inspection } from '../../../src/features/inspect/report.ts'
import { collect } from '../../../src/kube/api/collect.ts'
import { condition, isReady, type Pod } from '../../../src/kube/api/objects.ts'
import { ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { testCli } from '../../cli/support.ts'
import { type Random, randomFrom } from '../../control-plane/kubeadm/healing/history.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { folderOf, startApi } from '../charts/support.ts'
import { randomNodes, randomWorkloads, zoneKey } from './random-cluster.ts'

/*
 * Compares predictions with a real kube-scheduler. The test acts as the kubelets and the controllers: it taints the
 * lost nodes, evicts their pods, and creates all replacements in a random order. SEEDS=FIRST-LAST selects the clusters.
 */

const [firstSeed, lastSeed = firstSeed] = (process.env.SEEDS ?? '1-25').split('-').map(Number)
const seeds = Array.from({ length: lastSeed - firstSeed + 1 }, (_, index) => firstSeed + index)
const core = '/api/v1/namespaces/default'
const budgets = '/apis/policy/v1/namespaces/default/poddisruptionbudgets'
const cli = testCli()
const binaries = () => folderOf(kubernetesRecipe(componentVersions(kubernetes.defaultVersion)))
const checked: Record<string, number> = {}
let bare: Awaited<ReturnType<typeof startApi>>
let scheduler: ReturnType<typeof execa>

type Workload = ReturnType<typeof randomWorkloads>[number]
type TestNode = ReturnType<typeof randomNodes>[number]

beforeAll(async () => {
  const flags = ['--disable-admission-plugins=ServiceAccount,TaintNodesByCondition']
  bare = await startApi(cli.cwd, await ensureClusterPki(openMemoryStore(), 'try'), flags)
  scheduler = execa(
    join(await binaries(), 'kube-scheduler'),
    [`--kubeconfig=${bare.kubeconfig}`, '--secure-port=0', '--leader-elect=false', '--kube-api-qps=1000'],
    { reject: false, stdio: 'ignore', killSignal: 'SIGKILL' },
  )
  await bare.api.create('/apis/node.k8s.io/v1/runtimeclasses', {
    metadata: { name: 'sandbox' },
    handler: 'sandbox',
    overhead: { podFixed: { cpu: '750m' } },
  })
})

afterAll(async () => {
  console.log('Predictions checked:', checked)
  scheduler?.kill()
  await Promise.all([scheduler, bare?.stop()])
  cli.remove()
})

const listPods = () => collect(bare.api, `${core}/pods`, (pod: Pod) => [pod])
const pathOf = ({ metadata }: Pod) => `${core}/pods/${metadata.name}`
const forceDelete = (path: string) => bare.api.delete(path, { gracePeriodSeconds: 0 })
const inspect = async (): Promise<Inspection> =>
  JSON.parse((await cli.run(['inspect', '--kubeconfig', bare.kubeconfig, '-o', 'json'])).out)

const createPod = ({ name, labels, spec }: Workload) =>
  bare.api.create(`${core}/pods`, {
    metadata: {
      generateName: `${name}-`,
      labels,
      ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name, uid: name }],
    },
    spec,
  })

/** Waits until the scheduler has tried every pod, and nothing changes. */
async function settled(): Promise<Pod[]> {
  let before = ''
  return eventually(
    'the scheduler is idle',
    60_000,
    async () => {
      const [pods, last] = [await listPods(), before]
      before = pods.map(({ metadata }) => metadata.resourceVersion).join()
      expect(before === last && pods.every((pod) => condition(pod, 'PodScheduled'))).toBe(true)
      return pods
    },
    100,
  )
}

async function createVolume({ name, volume }: Workload): Promise<void> {
  const size = { storage: '1Gi' }
  await bare.api.create('/api/v1/persistentvolumes', {
    metadata: { name },
    spec: {
      ...volume,
      capacity: size,
      csi: { driver: 'example.com', volumeHandle: name },
      claimRef: { namespace: 'default', name },
    },
  })
  await bare.api.create(`${core}/persistentvolumeclaims`, {
    metadata: { name, annotations: { 'pv.kubernetes.io/bind-completed': 'yes' } },
    spec: { accessModes: volume.accessModes, volumeName: name, resources: { requests: size } },
  })
}

/** The scheduler watches Nodes and pods separately, so it needs a moment. */
async function taint(nodes: TestNode[], effects: string[]): Promise<void> {
  const taints = effects.map((effect) => ({ key: 'node.kubernetes.io/unreachable', effect }))
  for (const { metadata, spec } of nodes)
    await bare.api.patch(`/api/v1/nodes/${metadata.name}`, { spec: { taints: [...spec.taints, ...taints] } })
  await sleep(100)
}

async function compare(place: string, nodes: TestNode[], workloads: Workload[], pick: Random): Promise<void> {
  const status = {
    phase: 'Running',
    conditions: ['Ready', 'PodScheduled'].map((type) => ({ type, status: 'True' })),
  }
  const unready = (await settled()).filter((pod) => !isReady(pod))
  await Promise.all(
    unready.map((pod) =>
      pod.spec.nodeName ? bare.api.patch(`${pathOf(pod)}/status`, { status }) : forceDelete(pathOf(pod)),
    ),
  )
  const [before, { applications }] = [await listPods(), await inspect()]
  const lost = nodes.filter(({ metadata }) => [metadata.name, metadata.labels[zoneKey]].includes(place))
  const isLost = ({ spec }: Pod) => lost.some(({ metadata }) => metadata.name === spec.nodeName)
  const workloadOf = ({ metadata }: Pod) => workloads.find(({ name }) => name === metadata.labels.app)
  const evicted = before.filter(isLost)

  await taint(lost, ['NoSchedule', 'NoExecute'])
  await Promise.all(evicted.map((pod) => bare.api.delete(pathOf(pod))))
  for (const left = [...evicted]; left.length > 0; )
    await createPod(workloadOf(left.splice(pick([...left.keys()]), 1)[0]))
  await settled()

  for (const workload of new Set(evicted.map(workloadOf))) {
    const needed = Math.min(
      workload.minAvailable,
      before.filter((pod) => workloadOf(pod) === workload).length,
    )
    const hasEnough = (pods: Pod[]) =>
      pods.filter((pod) => workloadOf(pod) === workload && pod.spec.nodeName && !isLost(pod)).length >= needed
    const outage = applications.atRisk
      .find(({ name }) => name === `default/${workload.name}`)
      ?.outages.find(({ name }) => name === place)
    const what = JSON.stringify({ outage, workload })
    expect(!outage, what).toBe(hasEnough(before))
    const prediction = outage?.comesBack ?? 'survives'
    const isBack = async () => hasEnough(await listPods())
    if (prediction === 'yes') await eventually(what, 12_000, async () => expect(await isBack()).toBe(true))
    if (prediction === 'no' || prediction === 'after-fencing') expect(await isBack(), what).toBe(false)
    const key = prediction === 'unknown' ? `unknown, ${(await isBack()) ? 'back' : 'not back'}` : prediction
    checked[key] = (checked[key] ?? 0) + 1
  }
  await Promise.all(evicted.map((pod) => forceDelete(pathOf(pod))))
  await taint(lost, [])
}

test.each(seeds)('seed %i', async (seed) => {
  const pick = randomFrom(seed)
  const [nodes, workloads] = [randomNodes(pick), randomWorkloads(pick, `app-${seed}`)]
  for (const path of [`${core}/pods`, budgets, '/api/v1/nodes']) await forceDelete(path)
  for (const node of nodes) await bare.api.create('/api/v1/nodes', node)
  for (const workload of workloads) {
    const { name, minAvailable, labels, replicas, spec } = workload
    if ('volumes' in spec) await createVolume(workload)
    if (minAvailable > 1)
      await bare.api.create(budgets, {
        metadata: { name },
        spec: { minAvailable, selector: { matchLabels: labels } },
      })
    await Promise.all(Array.from({ length: replicas }, () => createPod(workload)))
  }

  for (const place of [pick(nodes).metadata.name, 'a', 'node-1']) await compare(place, nodes, workloads, pick)
})

test.runIf(seeds.length >= 20)('most predictions are definite', () => {
  expect(checked.no).toBeGreaterThan(10)
  expect(checked.yes).toBeGreaterThan(checked['unknown, back'] ?? 0)
})

test('the apiserver accepts a pasted fix', async () => {
  const [node] = randomNodes(randomFrom(1))
  const labels = { app: 'web' }
  const spec = { containers: [{ name: 'main', image: 'none' }], nodeName: 'single' }
  const deployments = '/apis/apps/v1/namespaces/default/deployments'
  for (const name of ['single', 'spare'])
    await bare.api.create('/api/v1/nodes', { ...node, metadata: { name } })
  await bare.api.create(deployments, {
    metadata: { name: 'web' },
    spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec } },
  })
  await bare.api.create(budgets, {
    metadata: { name: 'web' },
    spec: { maxUnavailable: 0, selector: { matchLabels: labels } },
  })
  for (const nodeName of ['single', 'spare']) {
    const pod = await createPod({
      name: 'web-x',
      labels: { ...labels, 'pod-template-hash': 'x' },
      spec: { ...spec, nodeName },
    } as never)
    await bare.api.patch(`${pathOf(pod as Pod)}/status`, { status: { conditions: node.status.conditions } })
  }

  const { commands } = (await inspect()).applications.atRisk.find(({ name }) => name === 'default/web')
  const env = { PATH: await binaries(), HOME: cli.cwd, KUBECONFIG: bare.kubeconfig }
  await execa('/bin/sh', ['-ec', commands.join('\n')], { env, extendEnv: false })

  expect(await bare.api.tryGet(`${deployments}/web`)).toHaveProperty('spec.replicas', 4)
  expect(await bare.api.tryGet(`${deployments}/web`)).not.toHaveProperty('spec.template.spec.nodeName')
  expect(await bare.api.tryGet(`${budgets}/web`)).toHaveProperty('spec.minAvailable', 2)
})
