import { gatherWithApplications } from '../../../src/features/inspect/applications/read.ts'
import { inspectionOf } from '../../../src/features/inspect/report.ts'
import { KubeApiError } from '../../../src/kube/api/api.ts'

/* A managed cluster. A node's zone is the first letter of its name. */

export const [zone, host] = ['topology.kubernetes.io/zone', 'kubernetes.io/hostname']
const version = 'v1.37.3-eks-0'
export const ready = (status = 'True') => [{ type: 'Ready', status }]
export const cpu = (amount: string) => ({
  containers: [{ name: 'main', resources: { requests: { cpu: amount } } }],
})
export const object = (kind: string, name: string, spec = {}, metadata = {}, status = {}) => ({
  kind,
  metadata: { name, namespace: 'shop', ...metadata },
  spec,
  status,
})
export const node = (name: string, status = 'True') =>
  object(
    'Node',
    name,
    {},
    { namespace: undefined, labels: { [zone]: name[0] } },
    {
      conditions: ready(status),
      allocatable: { cpu: '4' },
      nodeInfo: { kubeletVersion: version },
      addresses: name === 'a1' ? [{ type: 'InternalIP', address: '192.0.2.1' }] : [],
    },
  )
export const pods = (name: string, on: string, spec = {}, kind = 'ReplicaSet', metadata = {}) =>
  on.split(' ').map((nodeName, index) =>
    object(
      'Pod',
      kind ? `${name}-${index}` : name,
      { nodeName, ...cpu('0'), ...spec },
      {
        labels: { app: name, 'pod-template-hash': 'x' },
        ownerReferences: kind ? [{ kind, name: kind === 'ReplicaSet' ? `${name}-x` : name }] : [],
        ...metadata,
      },
      { conditions: ready() },
    ),
  )
export const web = (spec = {}, kind?: string) => pods('web', 'a1', spec, kind)
export const base = [
  ...['a1', 'a2', 'b1'].map((name) => node(name)),
  ...pods('coredns', 'a2 b1', {}, 'ReplicaSet', {
    namespace: 'kube-system',
    labels: { 'k8s-app': 'kube-dns' },
  }),
]
export const claim = { volumes: [{ persistentVolumeClaim: { claimName: 'data' } }] }
export const volume = (spec: object) =>
  object('PersistentVolume', 'data', {
    claimRef: { namespace: 'shop', name: 'data' },
    accessModes: ['ReadWriteOnce'],
    ...spec,
  })
export const image = (name: string) => ({ containers: [{ name: 'main', image: name }] })

export type Objects = (ReturnType<typeof object> | ReturnType<typeof object>[])[]

export async function inspect(objects: Objects, forbidden = /^$/, cluster = base) {
  const source = {
    version,
    pems: {},
    async each(path: string, onObject) {
      if (forbidden.test(path)) throw new KubeApiError(403, 'Forbidden', 'forbidden')
      for (const one of [...cluster, ...objects.flat()])
        if (new RegExp(`/${one.kind}e?s(\\?|$)`, 'i').test(path)) onObject(one)
    },
    tryGet: async () => undefined,
    metrics: async () => [],
  }
  const facts = await gatherWithApplications(source as never, { exec: false, withApplications: true })
  return inspectionOf(facts, { cluster: 'shop', nowMs: 0, assumed: [], withZones: true })
}

export const outagesOf = async (objects: Objects) =>
  (await inspect(objects)).applications.atRisk.find(({ name }) => name === 'shop/web')?.outages ?? []
