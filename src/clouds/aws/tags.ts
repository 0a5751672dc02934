/** Tags of what belongs to a cluster. Agents and operators find machines and volumes by them. */
export const tags = {
  cluster: 'holdfast/cluster',
  group: 'holdfast/group',
  role: 'holdfast/role',
  seat: 'holdfast/seat',
  etcd: 'holdfast/etcd',
  /** On the API's load balancers: internal or public. */
  endpoint: 'holdfast/endpoint',
} as const

/** The tag that Kubernetes' controllers look for and add to what they create. */
export const madeFor = (cluster: string): string => `kubernetes.io/cluster/${cluster}`

/** An auto scaling group waits for this hook before it terminates a master, so that the agent can shut down cleanly. */
export const terminationHook = 'holdfast-leave'
