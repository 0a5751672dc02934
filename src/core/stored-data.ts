/** The facts that `dataLoss` judges. They are here because the Kubernetes client and the plans do not import each other. */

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
  /** `NAMESPACE/NAME` of the claim that has it, or last had it. */
  claim: string
  source: 'local' | 'hostPath' | 'other'
  annotations: Record<string, string>
  /** The nodes, of those that were asked about, that its node affinity allows. Missing if it has none. */
  allows?: readonly string[]
  /** The nodes, of those that were asked about, that its node affinity calls by name. */
  names: readonly string[]
}

export interface StoredPod {
  /** `NAMESPACE/NAME`. */
  name: string
  /** Where it runs, or the node that it names and waits for. */
  node: string
  /** The kinds of its owners. */
  owners: readonly string[]
  /** `NAMESPACE/NAME`. */
  claims: readonly string[]
  /** Those of its ephemeral volumes, which end with it. */
  ephemeralClaims: readonly string[]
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
}

/** A claim, and the objects whose deletion makes the garbage collector delete it: its owners, and theirs. */
export interface OwnedClaim {
  /** `NAMESPACE/NAME`. */
  claim: string
  owners: readonly NamedObject[]
}
