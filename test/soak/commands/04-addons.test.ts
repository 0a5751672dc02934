import { request } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, expect, test } from 'vitest'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { attachDisk, holdersOfDisk } from '../../e2e/support/attached-disk.ts'
import {
  call,
  ensure,
  get,
  type KubeList,
  type Pod,
  type Target,
  targetOf,
} from '../../e2e/support/client.ts'
import { slack } from '../../e2e/support/expectations.ts'
import { askJson, mustRun } from '../../e2e/support/holdfast.ts'
import { mustKubectl } from '../../e2e/support/kubectl.ts'
import { cloud, inside, inventory } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { deployProbe } from '../../e2e/support/probe.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { defined, eventually } from '../../e2e/support/wait.ts'

let target: Target
/** The address of the Service `web`, and the machine that carries it, which will be killed. */
let address: string
let carrier: string
/** Those of the cluster's own application. */
let otherClaims: unknown

const inDefault = (kind: string) => `/api/v1/namespaces/default/${kind}`
const labels = { app: 'store' }

beforeAll(async () => {
  await sharedCluster()
  target = targetOf(clusterName)
  await mustBeWell()
  await deployProbe()
  otherClaims = (await inventory()).claims
})

/** What the Service answers this host, on a connection of its own. */
const ask = (timeoutMs = 300): Promise<string> =>
  new Promise((resolve, reject) => {
    const signal = AbortSignal.timeout(timeoutMs)
    const sent = request({ host: address, port: 80, agent: false, signal }, (response) => {
      response.setEncoding('utf8').once('data', resolve).once('error', reject)
    })
    sent.once('error', reject).end()
  })

test('a Service of type LoadBalancer gets an address that this host reaches', async () => {
  const spec = {
    type: 'LoadBalancer',
    selector: { app: 'on-masters' },
    ports: [{ port: 80, targetPort: 8080 }],
  }
  await ensure(target, inDefault('services'), {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'web' },
    spec,
  })
  interface Service {
    status: { loadBalancer: { ingress?: { ip: string }[] } }
  }

  address = await eventually('it has an address', 10_000, async () => {
    const { status } = await get<Service>(target, inDefault('services/web'))
    return defined(status.loadBalancer.ingress?.[0]?.ip, 'address')
  })

  expect(await eventually('it answers', 10_000, () => ask())).toMatch(/^on-masters-/)
  const { machines } = await inventory()
  expect(machines.map((machine) => machine.address)).not.toContain(address)
  const carriers = []
  for (const { id } of machines)
    if ((await inside({ id }, 'ip -4 -br address show eth0')).includes(`${address}/32`)) carriers.push(id)
  expect(carriers).toHaveLength(1)
  carrier = carriers[0] ?? ''
})

test('Services keep working when kube-proxy restarts', async () => {
  await mustKubectl(['delete', 'pods', '--namespace', 'kube-system', '--selector', 'k8s-app=kube-proxy'])
  await mustKubectl(['create', 'service', 'clusterip', 'after-the-restart', '--tcp', '80'])

  // Only the new kube-proxy can know this Service, so its name shows that the rules were written again.
  for (const machine of (await inventory()).machines) {
    await eventually(`kube-proxy has written its rules on ${machine.id}`, 60_000, async () =>
      expect(await inside(machine, 'nft list table ip kube-proxy')).toContain('default/after-the-restart'),
    )
  }

  expect(await ask(5000)).toMatch(/^on-masters-/)
  await mustKubectl(['delete', 'service', 'after-the-restart'])
})

test('a claim gets a volume, which a pod of any user can write to', async () => {
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
  const metadata = { name: 'store' }
  await ensure(target, inDefault('persistentvolumeclaims'), {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata,
    spec: claim,
  })
  await ensure(target, '/apis/apps/v1/namespaces/default/deployments', {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata,
    spec: { selector: { matchLabels: labels }, strategy: { type: 'Recreate' }, template: storingPod() },
  })

  await eventually('it stores something', 30_000, () => etcdctl('put', 'canary', 'sings'))

  expect((await podOfStore()).spec.nodeName).toBe(carrier)
  expect(await mustRun(['delete', 'cluster', clusterName])).toContain('claim default/store')
  const shown = await askJson<{ steps: object[] }>(['delete', 'cluster', clusterName])
  expect(shown.steps).toContainEqual(
    expect.objectContaining({ action: 'delete-claim', where: 'claim default/store' }),
  )
})

test('metrics: kubectl top answers, and an autoscaler gets them', async () => {
  await ensure(target, '/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers', {
    apiVersion: 'autoscaling/v2',
    kind: 'HorizontalPodAutoscaler',
    metadata: { name: 'store' },
    spec: {
      scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'store' },
      maxReplicas: 1,
      metrics: [
        {
          type: 'Resource',
          resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization: 50 } },
        },
      ],
    },
  })
  const { machines } = await inventory()

  const top = await mustKubectl(['top', 'nodes'])

  for (const { id } of machines) expect(top).toMatch(new RegExp(`^${id} +\\d+m`, 'm'))
  await eventually('the autoscaler has a figure', 45_000, async () => {
    const path = '/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers/store'
    const { status } = await get<{ status: { currentMetrics?: { resource?: object }[] } }>(target, path)
    expect(status.currentMetrics?.[0]).toMatchObject({
      resource: { current: { averageUtilization: expect.any(Number) } },
    })
  })
})

test('a machine is killed: the address moves within 3 s, and the pod finds its data on another machine', async () => {
  await attachDisk(target, carrier)
  const killed = performance.now()
  await cloud().power(carrier, 'kill')
  while (!(await ask().catch(() => ''))) await sleep(50)
  const movedMs = performance.now() - killed

  expect(movedMs).toBeLessThan(3_000 * slack)
  const found = await eventually('the data is there', 60_000, () =>
    etcdctl('get', 'canary', '--print-value-only'),
  )
  expect(found.trim()).toBe('sings')
  expect((await podOfStore()).spec.nodeName).not.toBe(carrier)
  // Otherwise it is Kubernetes that frees it, after six minutes.
  await eventually('its disk is free', 60_000, async () => expect(await holdersOfDisk(target)).toEqual([]))
})

test('what a deleted claim stored stays in the recycle bin until that is emptied', async () => {
  const name = (await get(target, inDefault('persistentvolumeclaims/store'))).spec.volumeName
  await mustKubectl(['delete', 'hpa,deployment,pvc', 'store', '--ignore-not-found', '--timeout=30s'])
  await mustKubectl(['delete', 'service', 'web'])
  await mustKubectl(['delete', 'pvc,pv', 'disk', '--ignore-not-found', '--timeout=30s'])

  await eventually('it is in the bin', 20_000, async () =>
    expect(await askJson(['recycle-bin', 'list', clusterName])).toContainEqual(
      expect.objectContaining({ name, claim: 'default/store' }),
    ),
  )
  expect(await mustRun(['delete', 'cluster', clusterName])).toContain('claim default/store')

  await mustRun(['recycle-bin', 'empty', clusterName, `--volume=${name}`, '--yes'])

  await eventually('its data is gone', 20_000, async () =>
    expect((await inventory()).claims).toEqual(otherClaims),
  )
  expect((await call(target, 'GET', inDefault('persistentvolumeclaims/store'))).status).toBe(404)
})

/** Uses etcd as a storage workload, because every machine has its image. It prefers to run on the carrier. */
function storingPod(): object {
  const preference = {
    matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [carrier] }],
  }
  const soon = ['not-ready', 'unreachable'].map((what) => ({
    key: `node.kubernetes.io/${what}`,
    operator: 'Exists',
    effect: 'NoExecute',
    tolerationSeconds: 5,
  }))
  return {
    metadata: { labels },
    spec: {
      terminationGracePeriodSeconds: 1,
      securityContext: { runAsUser: 1000, fsGroup: 2000 },
      tolerations: [{ key: 'node-role.kubernetes.io/control-plane', operator: 'Exists' }, ...soon],
      affinity: {
        nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference }] },
      },
      containers: [
        {
          name: 'etcd',
          image: `registry.k8s.io/etcd:${componentVersions(kubernetes.defaultVersion).etcd}-0`,
          command: ['etcd', '--data-dir=/data/etcd'],
          resources: { requests: { cpu: '10m' } },
          volumeMounts: [{ name: 'data', mountPath: '/data' }],
        },
      ],
      volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'store' } }],
    },
  }
}

async function podOfStore(): Promise<Pod> {
  const { items } = await get<KubeList<Pod>>(target, `${inDefault('pods')}?labelSelector=app%3Dstore`)
  return defined(
    items.find(({ metadata, status }) => !metadata.deletionTimestamp && status.phase === 'Running'),
    'pod that runs',
  )
}

const etcdctl = async (...words: string[]): Promise<string> =>
  mustKubectl(['exec', (await podOfStore()).metadata.name, '--', 'etcdctl', ...words], { timeoutMs: 10_000 })
