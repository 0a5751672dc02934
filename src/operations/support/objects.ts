import type { Node, Pod } from '../../kube/api/objects.ts'

/** What a support bundle keeps of Nodes and pods: enough for `inspect --from`, but no free text. Pure. */

const mirror = 'kubernetes.io/config.mirror'

export const bundledNode = ({ metadata: { name, labels } = {}, spec, status }: Node): object => ({
  name,
  metadata: { name, labels },
  spec,
  status,
})

export function bundledPod({ metadata, spec, status }: Pod): object {
  const { name, namespace, labels, ownerReferences, deletionTimestamp, annotations } = metadata ?? {}
  return {
    name,
    metadata: {
      name,
      namespace,
      labels,
      ownerReferences,
      deletionTimestamp,
      annotations: { [mirror]: annotations?.[mirror] },
    },
    spec: {
      nodeName: spec?.nodeName,
      containers: spec?.containers.map((one) => ({ name: one.name, image: one.image })),
    },
    status,
  }
}
