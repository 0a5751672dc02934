/** What the loss of each node and zone does to the workloads. It never changes the cluster's verdicts. */
export interface Applications {
  /** The number of workloads that were checked. */
  total: number
  /** Those that do not survive every loss: exposed ones first, accepted ones last. */
  atRisk: Application[]
  /** What could not be read, such as `PersistentVolumes`. */
  unseen: string[]
  /** The platform's own namespaces, in which only exposed workloads were checked. */
  skipped?: string[]
  /** Risks that depend on the application, and leftovers. They never change the exit code. */
  notes?: string[]
  /** The outlook for cluster DNS after the worst loss that stops it. */
  dns?: string
}

export interface Application {
  /** `NAMESPACE/NAME`. */
  name: string
  /** `Deployment`, `StatefulSet`, `Pod`, or the kind of any other controller. */
  kind: string
  /** Such as `Ingress shop/web` or `LoadBalancer edge/ingress`. */
  exposedBy: string[]
  /** No replica is ready now, or too few for its quorum. It then has no outages. */
  down: boolean
  /** An annotation accepts all of its outages. */
  accepted: boolean
  /** One sentence about its worst outage. */
  title: string
  evidence: string[]
  remedy: string
  /** Shell commands that apply the remedy. */
  commands: string[]
  outages: Outage[]
}

/** `probably`: if an autoscaler adds a node. `after-fencing`: once the lost node is deleted or marked out of service. */
export type ComesBack = 'yes' | 'probably' | 'unknown' | 'after-fencing' | 'no'

export interface Outage {
  loss: 'node' | 'zone'
  /** The name of the node or zone. */
  name: string
  /** The ready replicas that remain: none, or fewer than its quorum or its PodDisruptionBudget requires. */
  remaining: number
  losesQuorum?: true
  comesBack: ComesBack
  /** Until the replacement is created. Only with `yes` and `probably`. */
  seconds?: number
  /** Such as `back in about 6 minutes` or `cannot start elsewhere: its volume is in that zone`. */
  outlook: string
  accepted: boolean
}
