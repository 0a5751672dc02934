import { isIPv4 } from 'node:net'
import { readIfThere } from '../../../../agent/files.ts'
import { ports } from '../../../../base/constants.ts'
import { ownApiserver } from '../../../../core/plan/api-route.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { apiPortIn, flagIn, hostIn, type Manifests } from '../../../../kube/kubeadm/static-pod.ts'
import { portsOfMaster, type Reservation } from '../../../../kube/network/reserved-ports.ts'
import type { ClusterSpec } from '../../../../spec/types.ts'
import { ownManifests } from '../master/static-pods.ts'

const loopback = ['127.0.0.1', ownApiserver]

/** The host ports that no pod may use. They derive from the host's manifests, so they change with its role. */
export const ownReservations = async (address: string, { spec }: ClusterSpec): Promise<Reservation[]> =>
  reservationsOf({
    address,
    shared: spec.balancer?.kind === 'vip' ? spec.balancer.address : undefined,
    manifests: ownManifests(),
    kubeletConf: (await readIfThere(inKubernetes('kubelet.conf'))) ?? '',
  })

interface OwnHost {
  /** kubelet's address. With two NICs, the control plane may use another. */
  address: string
  shared: string | undefined
  manifests: Manifests
  kubeletConf: string
}

/** Pure. */
export function reservationsOf({ address, shared, manifests, kubeletConf }: OwnHost): Reservation[] {
  if (Object.keys(manifests).length === 0) {
    const port = Number(/server: "?https:\/\/\S+:(\d+)/.exec(kubeletConf)?.[1] ?? ports.apiserver)
    return [
      { addresses: [address], ports: [ports.kubelet] },
      { addresses: loopback, ports: [port] },
    ]
  }
  const advertised = [
    flagIn(manifests, 'kube-apiserver', 'advertise-address'),
    hostIn(flagIn(manifests, 'etcd', 'advertise-client-urls')),
    hostIn(flagIn(manifests, 'etcd', 'initial-advertise-peer-urls')),
  ]
  const addresses = [address, ...advertised, shared, ...loopback].filter((one): one is string =>
    isIPv4(one ?? ''),
  )
  return [{ addresses, ports: portsOfMaster(apiPortIn(manifests), false) }]
}
