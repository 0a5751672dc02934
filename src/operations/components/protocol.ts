/** The request that `component` sends to a machine. */
export interface ProbeRequest {
  stoppedFolder: string
  components: ComponentFacts[]
  /** Also reports versions, restarts, leaders and certificates, which starts processes and reads logs. */
  details?: boolean
  /** Waits for every component to reach this state. Without it, the probe runs once. */
  until?: {
    state: 'ended' | 'ready'
    timeoutMs: number
    /** Processes that do not count. */
    not: number[]
    /** Components that cannot become ready, and only have to run. */
    running?: readonly string[]
  }
}

/** How to recognize a component. */
export interface ComponentFacts {
  name: string
  /** The binary, and a substring of its command line. */
  program: string
  having: string
  /** Returns 200 when it is ready. Without it, it is ready as soon as it runs. */
  health?: string
  metrics?: string
  /** A certificate, or a file that contains one. */
  certificate?: string
  /** systemd runs it; otherwise kubelet. */
  isUnit: boolean
}

export interface Probed {
  name: string
  pid?: number
  /** RFC 3339: when it started. */
  since?: string
  ready: boolean
  /** How long it took to reach the desired state. */
  ms?: number
  /** Why it is not ready. */
  why?: string
  /** RFC 3339: when an operator stopped it. */
  stoppedAt?: string
  restarts?: number
  version?: string
  /** Only for components with leader election. */
  leads?: boolean
  certificateExpires?: string
  /** Only for etcd: the size of its cluster, and whether this member is a learner. */
  members?: number
  isLearner?: boolean
}
