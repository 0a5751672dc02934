import { runsOnThisHost } from '../../clouds/registry.ts'
import { sharedAddress } from '../../spec/balancer.ts'
import { mastersAmong } from '../../spec/host-roles.ts'
import type { ClusterSpec, HostSpec } from '../../spec/types.ts'

/** What gives an application one address: HAProxy on this computer, HAProxy and keepalived on hosts, or Route 53. */
export type DoorKind = 'loopback' | 'address' | 'dns'

/** What a fleet has to know about where a cluster runs. */
export interface FleetTraits {
  /** Only this computer reaches it. */
  isLocal: boolean
  /** Its machines may connect to others. */
  hasEgress: boolean
  /** The kinds of front door that can lead to its Services. */
  doors: readonly DoorKind[]
  /** Its masters, if they are existing hosts. */
  masters: readonly HostSpec[]
  /** The address of those masters that survives the loss of one. */
  sharedAddress?: string
}

/** Of a cluster that is known only by its kubeconfig. */
export const foreignTraits: FleetTraits = {
  isLocal: false,
  hasEgress: true,
  doors: ['loopback', 'address', 'dns'],
  masters: [],
}

/** Pure. */
export function fleetTraits(spec: ClusterSpec['spec']): FleetTraits {
  const { egress, hosts = [], balancer } = spec
  const isLocal = runsOnThisHost(spec)
  return {
    isLocal,
    hasEgress: !isLocal || egress === 'nat',
    doors: spec.cloud === 'aws' ? ['dns'] : spec.cloud === 'hosts' ? ['loopback', 'address'] : ['loopback'],
    masters: mastersAmong(hosts),
    sharedAddress: sharedAddress(balancer, hosts),
  }
}
