export type Tags = Record<string, string>

export interface InstanceFacts {
  id: string
  address: string
  zone: string
  type: string
  tags: Tags
  /** In base64. */
  userData: string
  /** Its auto scaling group. */
  group: string
  securityGroups: string[]
  /** Those of its role. */
  policies: object[]
}

export interface VolumeFacts {
  id: string
  sizeGib: number
  tags: Tags
  createdAt: string
  /** Both are empty while it is not attached. */
  instance: string
  device: string
}

export interface IngressRule {
  /** `-1` for all. */
  protocol: string
  from: number | null
  to: number | null
  range: string | null
  group: string | null
}

/** What is deployed in the emulated account, with all references of the template resolved (`moto_account.py`). */
export interface Facts {
  /** Those that run. */
  instances: InstanceFacts[]
  volumes: VolumeFacts[]
  groups: { name: string; tags: Tags }[]
  securityGroups: { id: string; description: string; rules: IngressRule[] }[]
  balancers: { name: string; isPublic: boolean; securityGroups: string[] }[]
  /** Of security groups and snapshots by ID, of classic load balancers by name, and of other balancing resources by ARN. */
  tags: Record<string, Tags>
  /** CNAME records. */
  records: Record<string, string>
  /** The policies of each IAM user. */
  users: Record<string, object[]>
}
