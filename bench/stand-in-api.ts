import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import type { RequestListener } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { createAuthority, issueCertificate } from '../src/state/pki/certificates.ts'
import { renderKubeconfig } from '../src/state/pki/kubeconfig.ts'
import { pulledImages } from './large-objects.ts'

/** A server on loopback with the lists of a large cluster. It refuses a list that is not asked for in pages. */

export interface Size {
  nodes: number
  pods: number
}

const conditions = [{ type: 'Ready', status: 'True' }]

const node = (index: number): object => ({
  metadata: { name: `node-${index}`, labels: { 'topology.kubernetes.io/zone': 'abc'[index % 3] } },
  status: {
    conditions,
    addresses: [{ type: 'InternalIP', address: `198.18.${index >> 8}.${index & 255}` }],
    allocatable: { cpu: '16', memory: '64Gi', pods: '110' },
    images: pulledImages,
  },
})

/** They make a pod about 6 KB, as its managed fields and status do. */
const env = Array.from({ length: 100 }, (_, index) => ({ name: `SETTING_${index}`, value: 'x'.repeat(25) }))

const podsPerApplication = 5
const metadataOf = (index: number) => ({
  name: `app-${index}`,
  namespace: `team-${index % 200}`,
  labels: { app: `app-${index}` },
})

/** A tenth of the applications have a spread constraint, and a tenth avoid another one. */
function podSpec(index: number): object {
  const term = (of: number) => ({
    topologyKey: 'kubernetes.io/hostname',
    labelSelector: { matchLabels: metadataOf(of).labels },
  })
  const requests = { cpu: `${50 + (index % 20) * 10}m`, memory: `${128 * (1 + (index % 7))}Mi` }
  return {
    containers: [{ name: 'app', image: 'none', env, resources: { requests } }],
    ...[
      { topologySpreadConstraints: [{ ...term(index), maxSkew: 5, whenUnsatisfiable: 'DoNotSchedule' }] },
      {
        affinity: {
          podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term(index + 200)] },
        },
      },
    ][index % 10],
  }
}

const deployment = (index: number): object => ({
  metadata: metadataOf(index),
  spec: {
    replicas: podsPerApplication,
    selector: { matchLabels: metadataOf(index).labels },
    template: { spec: podSpec(index) },
  },
  status: { readyReplicas: podsPerApplication },
})
const claim = (index: number): object => ({ metadata: metadataOf(index) })
const service = (index: number): object => ({
  metadata: metadataOf(index),
  spec: { selector: metadataOf(index).labels },
})

/** Each node has a pod of kube-proxy, and every tenth one of CoreDNS. Every application stops with one node. */
function pod(index: number, { nodes, pods }: Size): object {
  const application = index % (pods / podsPerApplication)
  const { name, namespace, labels } = metadataOf(application)
  const isProxy = index < nodes
  const app = isProxy ? 'kube-proxy' : index < 2 * nodes && index % 10 === 0 ? 'kube-dns' : undefined
  return {
    metadata: {
      name: `pod-${index}`,
      namespace: app ? 'kube-system' : namespace,
      labels: app ? { 'k8s-app': app } : { ...labels, 'pod-template-hash': 'x' },
      ownerReferences: [{ kind: isProxy ? 'DaemonSet' : 'ReplicaSet', name: app ?? `${name}-x` }],
    },
    spec: {
      nodeName: `node-${index % nodes}`,
      ...podSpec(app ? 2 : application),
      volumes: isProxy ? [{ configMap: { name: 'kube-proxy' } }] : [],
    },
    status: { conditions },
  }
}

function answer({ pathname, searchParams }: URL, size: Size): object | undefined {
  if (pathname === '/version') return { gitVersion: 'v1.37.3' }
  if (pathname.endsWith('/kube-proxy')) return { data: { kubeconfig: 'server: https://198.18.0.1:6443' } }
  const [from, limit] = [Number(searchParams.get('continue')), Number(searchParams.get('limit'))]
  if (limit === 0) return pathname === '/metrics' ? {} : undefined
  const [, application] = /^app=app-(\d+)$/.exec(searchParams.get('labelSelector') ?? '') ?? []
  // The first pods are the system's.
  const ofApplication = (_: unknown, replica: number) =>
    pod(Number(application) + ((replica + 1) * size.pods) / podsPerApplication, size)
  if (application) return { metadata: {}, items: Array.from({ length: podsPerApplication }, ofApplication) }
  // Every pod belongs to a Deployment or a DaemonSet.
  if (pathname === '/api/v1/pods' && searchParams.get('labelSelector')?.startsWith('!pod-template-hash'))
    return { metadata: {}, items: [] }
  const lists: Record<string, [number, typeof pod]> = {
    '/api/v1/nodes': [size.nodes, node],
    '/api/v1/pods': [size.pods, pod],
    '/api/v1/services': [size.pods / podsPerApplication, service],
    '/api/v1/persistentvolumeclaims': [size.pods / podsPerApplication, claim],
    '/apis/apps/v1/deployments': [size.pods / podsPerApplication, deployment],
  }
  const [count, make] = lists[pathname] ?? [0, node]
  const to = Math.min(count, from + limit)
  const items = Array.from({ length: to - from }, (_, index) => make(from + index, size))
  return { metadata: to < count ? { continue: String(to) } : {}, items }
}

export const standInApi = (size: Size, kubeconfig: string): Promise<() => void> =>
  serveApi((request, response) => {
    const body = answer(new URL(request.url ?? '', 'https://api'), size)
    response.writeHead(body ? 200 : 404).end(JSON.stringify(body ?? {}))
  }, kubeconfig)

/** Writes a kubeconfig for it. @returns a function that stops it */
export async function serveApi(listener: RequestListener, kubeconfig: string): Promise<() => void> {
  const ca = await createAuthority('stand-in')
  const pair = await issueCertificate(ca, { commonName: 'api', usages: 'both', ipAddresses: ['127.0.0.1'] })
  const server = createServer({ cert: pair.certPem, key: pair.keyPem }, listener)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  const names = { cluster: 'large', user: 'large', context: 'large' }
  await writeFile(kubeconfig, renderKubeconfig({ ...names, server: url, caPem: ca.certPem, ...pair }), {
    mode: 0o600,
  })
  return () => void server.close().closeAllConnections()
}
