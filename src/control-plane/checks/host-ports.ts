import { ports } from '../../base/constants.ts'
import { definitionOf } from '../../clouds/registry.ts'
import type { Pod } from '../../kube/api/objects.ts'
import { type ApiCheck, passed, warned } from './check.ts'

const ofEveryMaster = [
  ...[
    ports.apiserver,
    ports.kubelet,
    ports.metrics,
    ports['kube-controller-manager'],
    ports['kube-scheduler'],
  ],
  ...Object.values(ports.etcd.main),
]

/** Static pods are the control plane, or the administrator's own. Pure. */
function takenBy({ metadata, spec, status }: Pod, reserved: readonly number[]): number[] {
  const hasEnded = status?.phase === 'Failed' || status?.phase === 'Succeeded'
  if (hasEnded || metadata?.annotations?.['kubernetes.io/config.mirror'] !== undefined) return []
  return [...(spec?.containers ?? []), ...(spec?.initContainers ?? [])]
    .flatMap((container) => container.ports ?? [])
    .flatMap(({ hostPort = 0, protocol = 'TCP' }) =>
      protocol === 'TCP' && reserved.includes(hostPort) ? [hostPort] : [],
    )
}

/** A host port redirects new connections to the pod, even if a component already listens there. */
export const portsAreFree: ApiCheck = {
  name: 'ports',
  title: 'No pod takes a port of the control plane',
  async run(context) {
    const hasSeats = definitionOf(context.declaration.cluster.spec).controlPlane === 'seats'
    const reserved = [...ofEveryMaster, ...(hasSeats ? Object.values(ports.etcd.events) : [])]
    const masters = (await context.inventory()).machines.filter(({ role }) => role === 'master')
    const lists = await Promise.all(
      masters.map(({ id }) => context.objects<Pod>(`/api/v1/pods?fieldSelector=spec.nodeName%3D${id}`)),
    )
    const taken = lists
      .flat()
      .flatMap((pod) =>
        takenBy(pod, reserved).map(
          (port) =>
            `pod ${pod.metadata?.namespace}/${pod.metadata?.name} has hostPort ${port} on ${pod.spec?.nodeName}`,
        ),
      )
    if (taken.length === 0) return passed('none')
    return warned(`${taken.join('; ')}. Give it another port, or keep it off the masters`)
  },
}
