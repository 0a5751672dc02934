import { sandboxImage } from '../src/base/constants.ts'
import type { KubeApi } from '../src/kube/api/api.ts'
import { formatIpv4, parseIpv4 } from '../src/spec/cidr.ts'

/** Nodes without machines, and pods on them. Their addresses are reserved for benchmarks, and no machine has a route there. */

/** Room for 1,024 nodes. Those of the bench take the upper half. */
export const podCidr = '100.96.0.0/14'
const firstRange = parseIpv4('100.98.0.0') ?? 0
const firstNode = parseIpv4('198.18.0.1') ?? 0
const podsPerNode = 40
/** An address costs a second request, so only this share of the pods reports one. */
const addressEvery = 5
const atOnce = 16
const pods = '/api/v1/namespaces/default/pods'

const nodeName = (index: number): string => `large-${index}`
const addressOfPod = (index: number): string =>
  formatIpv4(firstRange + 256 * Math.floor(index / podsPerNode) + 2 + (index % podsPerNode))

export const lastPodAddress = (count: number): string => addressOfPod(count - 1)

async function forRange(from: number, to: number, create: (index: number) => Promise<void>): Promise<void> {
  let next = from
  const work = async (): Promise<void> => {
    while (next < to) await create(next++)
  }
  await Promise.all(Array.from({ length: atOnce }, work))
}

/** They make a Node about 10 KB. */
export const pulledImages = Array.from({ length: 50 }, (_, image) => ({
  names: [
    `example.com/team/image-${image}@sha256:${'0'.repeat(64)}`,
    `example.com/team/image-${image}:1.0.0`,
  ],
  sizeBytes: 100_000_000,
}))

export const createNodes = (api: KubeApi, from: number, to: number): Promise<void> =>
  forRange(from, to, async (index) => {
    await api.create('/api/v1/nodes', {
      metadata: { name: nodeName(index) },
      spec: { podCIDR: `${formatIpv4(firstRange + 256 * index)}/24` },
      status: {
        addresses: [{ type: 'InternalIP', address: formatIpv4(firstNode + index) }],
        images: pulledImages,
      },
    })
  })

export const createPods = (api: KubeApi, from: number, to: number): Promise<void> =>
  forRange(from, to, async (index) => {
    const name = `large-${index}`
    const labels = { app: `app-${index % 200}`, tier: 'back', 'pod-template-hash': `hash-${index % 200}` }
    await api.create(pods, {
      metadata: { name, labels },
      spec: {
        nodeName: nodeName(Math.floor(index / podsPerNode)),
        automountServiceAccountToken: false,
        tolerations: [{ operator: 'Exists' }],
        containers: [{ name: 'app', image: 'none', ports: [{ name: 'http', containerPort: 8080 }] }],
      },
    })
    if ((index + 1) % addressEvery === 0)
      await api.patch(`${pods}/${name}/status`, { status: { podIP: addressOfPod(index) } })
  })

/** Each machine needs a pod that the policy selects, or it would have no rules. */
export async function createPolicy(api: KubeApi): Promise<void> {
  await api.create('/apis/networking.k8s.io/v1/namespaces/default/networkpolicies', {
    metadata: { name: 'large' },
    spec: { podSelector: {}, ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 'http' }] }] },
  })
  const { items } = await api.list('/api/v1/nodes')
  for (const { metadata } of items) {
    const container = { name: 'app', image: sandboxImage, ports: [{ name: 'http', containerPort: 8080 }] }
    await api.create(pods, {
      metadata: { name: `on-${metadata?.name}` },
      spec: { nodeName: metadata?.name, tolerations: [{ operator: 'Exists' }], containers: [container] },
    })
  }
}
