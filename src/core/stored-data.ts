import type { CephPool, Monitor, Osd } from './ceph/pools.ts'

/** The inputs of `dataLoss`. They are here because the Kubernetes client and the plans do not import each other. */

/** Why facts could not be read. */
export interface Unknown {
  unknown: string
}

/** A Kubernetes object with arbitrary fields. */
export interface NamedObject {
  apiVersion?: string
  kind?: string
  metadata?: { name?: string; namespace?: string; annotations?: Record<string, string> }
}

export interface StoredVolume {
  name: string
  /** `NAMESPACE/NAME` of the PVC that it is, or was last, bound to. Undefined if it has no claim reference. */
  claim: string | undefined
  source: 'local' | 'hostPath' | 'other'
  annotations: Record<string, string>
  /** The queried nodes that its node affinity allows. Undefined if it has no affinity. */
  allows?: readonly string[]
  /** The queried nodes that its node affinity selects by name, or by a label that no other node has. */
  names: readonly string[]
  /** Its PVC is deleted, and only the recycle bin still keeps it. */
  isExpiring?: boolean
  /** It has no node affinity and no pod, so nothing shows which node has its directory. */
  isUnplaced?: boolean
}

export interface StoredPod {
  /** `NAMESPACE/NAME`. */
  name: string
  /** The node that it runs on or, while pending, is pinned to. */
  node: string
  /** The kinds of its owners. */
  owners: readonly string[]
  /** `NAMESPACE/NAME`. */
  claims: readonly string[]
  /** With `volumes` and the containers' `volumeMounts` only. */
  spec: object
}

/** A part of a storage system that keeps its data on one node. */
export interface StorageDaemon {
  kind: 'ceph-monitor' | 'ceph-osd' | 'longhorn-replica'
  name: string
  node: string
}

/** What a cluster keeps on some of its nodes. */
export interface NodeData {
  /** Volumes that have data. */
  volumes: readonly StoredVolume[]
  pods: readonly StoredPod[]
  daemons: readonly StorageDaemon[]
  /** Only if one of the nodes has a monitor or an OSD. It has the daemons of every node. */
  ceph?: { pools: readonly CephPool[]; osds: readonly Osd[]; monitors: readonly Monitor[] }
  /** The PVCs that Nodes own directly. */
  claims?: readonly OwnedClaim[]
}

/** A PVC and its transitive owners, whose deletion makes the garbage collector delete it. */
export interface OwnedClaim {
  /** `NAMESPACE/NAME`. */
  claim: string
  owners: readonly NamedObject[]
  /** The transitive owners of the StatefulSet that it was created for. */
  scaledBy?: readonly NamedObject[]
}
