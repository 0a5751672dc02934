import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ISubnet, IVpc } from 'aws-cdk-lib/aws-ec2'
import type { IRole } from 'aws-cdk-lib/aws-iam'
import { Annotations, Stack, Stage } from 'aws-cdk-lib/core'
import { Construct } from 'constructs'
import { parseBucketUrl } from '../../base/aws/bucket.ts'
import type { Role } from '../../spec/types.ts'
import { writeDeclaration } from '../../spec/write.ts'
import { type AppSettings, declareApp } from './cdk-declaration.ts'
import { Infrastructure } from './stack/infrastructure.ts'

/** Checksum of the agent that machines download; `scripts/pack-cdk.ts` fills it in. */
declare const HOLDFAST_AGENT_SHA256: string

const natNotice =
  'Each zone has a NAT gateway, which incurs charges and has its own public address. If the deployed stack has only one, machines will reach the internet from new addresses. Set natPerZone to true to accept this, or to false to share one NAT gateway.'

/** Mirrors `mixedInstancesPolicy` in the cluster spec, because this package's types may reference only CDK types. */
interface HoldfastMixedInstances {
  /** Instance types, the preferred one first. */
  readonly instances?: string[]
  /** The minimum number of on-demand instances. */
  readonly onDemandBase?: number
  /** The percentage of on-demand instances above that base. */
  readonly onDemandAboveBase?: number
  readonly spotAllocationStrategy?:
    | 'price-capacity-optimized'
    | 'capacity-optimized'
    | 'capacity-optimized-prioritized'
    | 'lowest-price'
}

export interface HoldfastClusterProps {
  /** Name of the cluster, which may be a DNS name such as `k8s.example.com`. */
  readonly clusterName: string
  /** The state store, `s3://BUCKET` or `s3://BUCKET/PREFIX`, in the stack's region. */
  readonly state: string
  /**
   * Identifies the cluster's resources. Generate one with `uuidgen` before the first deployment. Never add or change it
   * on a deployed cluster: masters could no longer attach their volumes. Without it, the cluster shares its tags with
   * any kops cluster of the same name, and `delete cluster` leaves PVC volumes behind.
   * @default - none
   */
  readonly uuid?: string
  /** Zones, such as `eu-central-1a`. Machines are spread over them. Once deployed, the first one must stay first. */
  readonly zones: readonly string[]
  /**
   * Number of masters: 1, 3, 5 or 7.
   * @default - one in each zone if there are 1, 3 or 5 zones, otherwise 3
   */
  readonly masters?: number
  /**
   * Number of workers.
   * @default - one for each zone
   */
  readonly workers?: number
  /**
   * The maximum number of workers for cluster-autoscaler.
   * @default - no autoscaling
   */
  readonly maxWorkers?: number
  /**
   * Several instance types for workers, and spot instances.
   * @default - on-demand instances of `workerType`
   */
  readonly workerMixedInstancesPolicy?: HoldfastMixedInstances
  /** @default 32 */
  readonly masterVolumeSizeGib?: number
  /** @default 32 */
  readonly workerVolumeSizeGib?: number
  /** @default t3.medium */
  readonly masterType?: string
  /** @default t3.medium */
  readonly workerType?: string
  /**
   * `ami-…`, or `ssm:` followed by the name of a public SSM parameter.
   * @default - the latest Debian 13 image at each deployment
   */
  readonly image?: string
  /** @default - the default of this Holdfast release */
  readonly kubernetesVersion?: string
  /**
   * Whether machines have public addresses.
   * @default private
   */
  readonly topology?: 'public' | 'private'
  /**
   * An existing VPC with subnets in all zones.
   * @default - a new, dedicated VPC
   */
  readonly vpc?: IVpc
  /**
   * Subnets of `vpc` for machines, one in each zone.
   * @default - each zone's first private subnet, or its first public subnet with `public` topology
   */
  readonly subnets?: readonly ISubnet[]
  /**
   * Subnets of `vpc` for the public load balancer and the bastion.
   * @default - each zone's first public subnet
   */
  readonly utilitySubnets?: readonly ISubnet[]
  /**
   * The Route 53 hosted zone for the `api.NAME` record. The cluster name must end with it.
   * @default - no record
   */
  readonly dnsZone?: string
  /**
   * The ID of `dnsZone`. You need it if a public and a private zone have that name.
   * @default - the zone is found by its name
   */
  readonly dnsZoneId?: string
  /**
   * A record in a private zone points to the internal load balancer.
   * @default public
   */
  readonly dns?: 'public' | 'private'
  /**
   * CIDR of the new VPC, /16 to /22.
   * @default 10.0.0.0/16
   */
  readonly networkCidr?: string
  /** @default 10.244.0.0/16 */
  readonly podCidr?: string
  /** @default 10.96.0.0/12 */
  readonly serviceCidr?: string
  /**
   * With one NAT gateway for all zones, machines lose internet access when the first zone fails.
   * @default true
   */
  readonly natPerZone?: boolean
  /** @default https */
  readonly apiHealthCheck?: 'https' | 'tcp'
  /**
   * Additional security group IDs for masters.
   * @default - none
   */
  readonly masterSecurityGroups?: readonly string[]
  /**
   * Additional security group IDs for workers.
   * @default - none
   */
  readonly workerSecurityGroups?: readonly string[]
  /**
   * CIDRs that may reach the Kubernetes API through a public load balancer.
   * @default - none, and there is no public load balancer
   */
  readonly apiAccess?: readonly string[]
  /**
   * CIDRs that may reach the internal load balancer, such as those of the VPC or a VPN.
   * @default - only the cluster's own machines
   */
  readonly internalApiAccess?: readonly string[]
  /**
   * CIDRs from which a bastion accepts SSH.
   * @default - none, and there is no bastion
   */
  readonly sshAccess?: readonly string[]
  /**
   * Name of an EC2 key pair that may log in to all machines.
   * @default - none
   */
  readonly sshKeyName?: string
  /**
   * An OpenSSH public key, as an alternative to `sshKeyName`.
   * @default - none
   */
  readonly sshPublicKey?: string
  /**
   * Without a bastion, `sshAccess` applies to the machines themselves.
   * @default - true if `sshAccess` is set
   */
  readonly bastion?: boolean
  /**
   * `s3://BUCKET` or `s3://BUCKET/PREFIX`: a public bucket in the stack's region, for the keys that AWS uses to verify
   * service account tokens. Add it to a running cluster only together with `tokenIssuer: 'cluster'`.
   * @default - service accounts cannot have roles
   */
  readonly discoveryStore?: string
  /**
   * Set it to `cluster` for one rolling update when you add or remove `discoveryStore` on a running cluster.
   * @default discoveryStore
   */
  readonly tokenIssuer?: 'cluster' | 'discoveryStore'
  /**
   * Service accounts that get a role; see `serviceAccountRole`. They need `discoveryStore`.
   * @default - none
   */
  readonly serviceAccounts?: { readonly namespace: string; readonly name: string }[]
  /**
   * Same as `spec.backups` in the cluster spec. The masters' role gets write access to the backup destination.
   * @default - every 15 minutes, to the state store bucket only
   */
  readonly backups?: {
    readonly interval?: string
    readonly retention?: { readonly hourly?: number; readonly daily?: number; readonly weekly?: number }
    readonly destination?: string
    readonly endpoint?: string
    readonly region?: string
  }
}

/**
 * A highly available Kubernetes cluster in any stack. The state store bucket and the etcd volumes are not part of the
 * stack, so the cluster's data outlives it.
 *
 * Synthesis writes the cluster spec to `cdk.out/NAME.yaml`. Machines wait until it is in the state store:
 * `holdfast create -f cdk.out/NAME.yaml --state s3://BUCKET --yes`.
 */
export class HoldfastCluster extends Construct {
  /** Address of the Kubernetes API inside the VPC. */
  readonly endpoint: string
  /** Grant them more permissions as you would any role. Only pods on the host network can use them. */
  readonly masterRoles: readonly IRole[]
  readonly workerRoles: readonly IRole[]
  private readonly serviceAccountRoles: ReadonlyMap<string, IRole>

  constructor(scope: Construct, id: string, props: HoldfastClusterProps) {
    super(scope, id)
    const store = parseBucketUrl(props.state)
    if (!store) throw new Error(`state: "${props.state}" is not of the form s3://BUCKET`)
    const {
      deployed: declaration,
      stored,
      overlaps,
    } = declareApp(settingsOf(props, Stack.of(this).stackName))
    for (const { message, remedy } of overlaps)
      Annotations.of(this).addError(
        `${message}. ${remedy} If the cluster is already running, deploy with --ignore-errors.`,
      )
    const { vpc, subnets, utilitySubnets, topology } = props
    if (!vpc && topology !== 'public' && props.zones.length > 1 && props.natPerZone === undefined)
      Annotations.of(this).addWarningV2('holdfast:natPerZone', natNotice)
    const existing = vpc && {
      vpc,
      publicSubnets: (topology === 'public' ? subnets : utilitySubnets) ?? vpc.publicSubnets,
      privateSubnets: subnets ?? [...vpc.privateSubnets, ...vpc.isolatedSubnets],
    }
    const made = new Infrastructure(this, 'Cluster', {
      declaration,
      store,
      agentSha256: HOLDFAST_AGENT_SHA256,
      existing,
      zone: { id: props.dnsZoneId, isPrivate: props.dns === 'private' },
    })
    this.endpoint = made.endpoint
    const rolesOf = (role: Role): IRole[] =>
      declaration.groups.flatMap(
        ({ metadata, spec }) => (spec.role === role && made.roles.get(metadata.name)) || [],
      )
    this.masterRoles = rolesOf('master')
    this.workerRoles = rolesOf('node')
    this.serviceAccountRoles = made.serviceAccountRoles
    const folder = Stage.of(this)?.outdir
    if (folder) writeFileSync(join(folder, `${props.clusterName}.yaml`), writeDeclaration(stored))
  }

  /** The role of an entry in `serviceAccounts`. Grant it permissions as you would any role. */
  serviceAccountRole(namespace: string, name: string): IRole {
    const role = this.serviceAccountRoles.get(`${namespace}/${name}`)
    if (!role) throw new Error(`${namespace}/${name} has no role. Add it to serviceAccounts.`)
    return role
  }
}

const settingsOf = (
  { clusterName, zones, masters, workers, ...props }: HoldfastClusterProps,
  stack: string,
): AppSettings => ({
  flags: {
    name: clusterName,
    cloud: 'aws',
    zones,
    // With two zones, all masters go into one. Spreading them would not survive the loss of the zone with the
    // majority either.
    ...(zones.length === 2 ? { masterZones: zones.slice(0, 1) } : {}),
    masterCount: masters ?? ([1, 3, 5].includes(zones.length) ? zones.length : 3),
    nodeCount: workers ?? zones.length,
    ...given({ masterSize: props.masterType, nodeSize: props.workerType }),
    ...given({ masterVolumeSize: props.masterVolumeSizeGib, nodeVolumeSize: props.workerVolumeSizeGib }),
    ...picked(props, 'image', 'kubernetesVersion', 'topology', 'networkCidr', 'podCidr', 'serviceCidr'),
    ...picked(props, 'sshPublicKey', 'bastion', 'dnsZone', 'dns', 'discoveryStore'),
  },
  aws: {
    ...given({ uuid: props.uuid?.toLowerCase(), stack }),
    ...picked(props, 'tokenIssuer', 'serviceAccounts', 'sshKeyName', 'natPerZone', 'apiHealthCheck'),
  },
  backups: props.backups,
  workers: given({ maxSize: props.maxWorkers, mixedInstancesPolicy: props.workerMixedInstancesPolicy }),
  vpc: props.vpc,
  ranges: {
    apiAccess: props.apiAccess,
    internalApiAccess: props.internalApiAccess,
    sshAccess: props.sshAccess,
  },
  securityGroups: { master: props.masterSecurityGroups, node: props.workerSecurityGroups },
})

const picked = <T extends object, Key extends keyof T>(fields: T, ...keys: Key[]): Pick<T, Key> =>
  given(Object.fromEntries(keys.map((key) => [key, fields[key]])) as Pick<T, Key>)

const given = <T extends object>(fields: T): T =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as T
