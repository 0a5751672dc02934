import { createHash } from 'node:crypto'
import { withEtcdctl } from './administrator.ts'
import { get, type KubeList, type Target } from './client.ts'
import type { TestHost } from './ssh-hosts.ts'

/** One object of each kind that clusters commonly have, in a namespace of their own. */
const manifest = `
apiVersion: v1
kind: Namespace
metadata: {name: kept}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: things.test.example}
spec:
  group: test.example
  names: {kind: Thing, plural: things}
  scope: Namespaced
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Secret, metadata: {name: kept, namespace: kept}, stringData: {word: open}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: kept, namespace: kept}, data: {a: b}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: kept, namespace: kept}}
  - {apiVersion: v1, kind: LimitRange, metadata: {name: kept, namespace: kept}, spec: {limits: [{type: Pod, max: {cpu: "2"}}]}}
  - {apiVersion: v1, kind: ResourceQuota, metadata: {name: kept, namespace: kept}, spec: {hard: {pods: "9"}}}
  - apiVersion: v1
    kind: Service
    metadata: {name: kept, namespace: kept}
    spec: {selector: {app: web}, ports: [{port: 80}]}
  - apiVersion: v1
    kind: PersistentVolume
    metadata: {name: kept}
    spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /kept}, storageClassName: kept}
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: kept, namespace: kept}
    spec: {storageClassName: kept, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  - apiVersion: batch/v1
    kind: CronJob
    metadata: {name: kept, namespace: kept}
    spec:
      schedule: 0 0 1 1 *
      jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: one, image: "registry.k8s.io/pause:3.10.2"}]}}}}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: kept, namespace: kept}
    spec:
      replicas: 0
      serviceName: kept
      selector: {matchLabels: {app: kept}}
      template: {metadata: {labels: {app: kept}}, spec: {containers: [{name: one, image: "registry.k8s.io/pause:3.10.2"}]}}
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: kept, namespace: kept}
    spec: {podSelector: {}}
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: kept, namespace: kept}
    spec: {defaultBackend: {service: {name: kept, port: {number: 80}}}}
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: kept, namespace: kept}
    spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata: {name: kept, namespace: kept}
    rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {name: kept, namespace: kept}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: kept}
    subjects: [{kind: ServiceAccount, name: kept}]
  - {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: kept}, value: 7}
  - {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: kept}, provisioner: example.com/none}
`
const thing =
  '{apiVersion: test.example/v1, kind: Thing, metadata: {name: kept, namespace: kept}, spec: {a: 1}}'

/** Also writes 5,000 keys of a kilobyte, fifty at a time. */
export async function createObjects(master: TestHost): Promise<void> {
  const { host } = master
  await host.writeFile('/root/objects.yaml', manifest)
  await host.writeFile('/root/thing.yaml', thing)
  const script = `
export KUBECONFIG=/etc/kubernetes/admin.conf
kubectl apply -f /root/objects.yaml
kubectl wait --for=condition=Established crd/things.test.example --timeout=30s
kubectl apply -f /root/thing.yaml
# The claim's specification changes when it is bound, which can take another 15 seconds.
kubectl --namespace kept wait --for=jsonpath='{.status.phase}'=Bound persistentvolumeclaim/kept --timeout=60s`
  await host.run(['sh', '-ec', script], { timeoutMs: 120_000 })
  const fill = `
value=$(printf '%01000d' 7)
for first in $(seq 1 50 5000); do
  { echo; seq -f "put /test/kept/%05.0f $value" "$first" $((first + 49)); echo; echo; } | etcdctl txn >/dev/null
done`
  await withEtcdctl(master, fill)
}

/** A checksum of the 5,000 keys, as the member on this host has them. */
export async function checksumOfKeys(master: TestHost): Promise<string> {
  const text = await withEtcdctl(master, 'etcdctl get --prefix /test/kept/')
  if (text.split('\n').length < 10_000) throw new Error('keys are missing')
  return createHash('sha256').update(text).digest('hex')
}

interface KubeObject {
  kind?: string
  metadata: { name: string; namespace?: string; uid: string }
}

interface Resources {
  resources: { name: string; verbs: string[] }[]
}

/** They come and go in every cluster, or change because its machines do. */
const volatile = new Set(['events', 'leases', 'componentstatuses', 'certificatesigningrequests', 'nodes'])

/** `RESOURCE NAMESPACE/NAME` → its ID, for every object that the API lists. In the namespace \`kept\`, all that was declared. */
export async function everyObject(target: Target): Promise<Map<string, string>> {
  const { groups } = await get<{ groups: { preferredVersion: { groupVersion: string } }[] }>(target, '/apis')
  const paths = ['/api/v1', ...groups.map(({ preferredVersion }) => `/apis/${preferredVersion.groupVersion}`)]
  const found = new Map<string, string>()
  for (const path of paths) {
    const { resources } = await get<Resources>(target, path)
    for (const { name, verbs } of resources) {
      if (!verbs.includes('list') || volatile.has(name)) continue
      const { items } = await get<KubeList<KubeObject>>(target, `${path}/${name}`)
      for (const object of items) {
        const { namespace = '', name: own, uid } = object.metadata
        // Those of the control plane are made again when their files change.
        if (name === 'pods' && namespace === 'kube-system') continue
        found.set(`${name} ${namespace}/${own}`, namespace === 'kept' ? declaredIn(object) : uid)
      }
    }
  }
  return found
}

const declaredIn = ({ metadata, ...object }: KubeObject): string =>
  JSON.stringify({ uid: metadata.uid, ...object, status: undefined })
