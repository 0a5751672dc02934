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
  'Each zone has a NAT gateway, which costs money and has its own public address. If the deployed stack has only one, machines will reach the internet from new addresses. For one in all, set natPerZone to false.'

/** As `mixedInstancesPolicy` in a declaration. The package's types may name no others than the CDK's. */
interface HoldfastMixedInstances {
  /** Instance types, the preferred one first. */
  readonly instances?: string[]
  /** So many machines are never spot instances. */
  readonly onDemandBase?: number
  /** The percentage of the others that are not spot instances. */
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
  /** The state store, `s3://BUCKET` or `s3://BUCKET/FOLDER`, in the region of the stack. */
  readonly state: string
  /**
   * Marks the cluster's resources. Make one with `uuidgen` before the first deployment. Never add it to a cluster that
   * is deployed, and never change it: masters could not attach their volumes. Without it,
   * the cluster shares its tags with any kops cluster of the same name, and `delete cluster` leaves the disks of claims.
   * @default - none
   */
  readonly uuid?: string
  /** Zones, such as `eu-central-1a`. Machines are spread over them. Once deployed, the first one must stay first. */
  readonly zones: readonly string[]
  /**
   * Number of masters: 1, 3 or 5.
   * @default - one in each zone if there are 1, 3 or 5 zones, otherwise 3
   */
  readonly masters?: number
  /**
   * Number of workers.
   * @default - one for each zone
   */
  readonly workers?: number
  /**
   * Up to how many workers cluster-autoscaler may start.
   * @default - the number does not change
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
   * `ami-…`, or `ssm:` and the name of a public parameter.
   * @default - the image of Debian 13 that is current at each deployment
   */
  readonly image?: string
  /** @default - the version that this version of Holdfast prefers */
  readonly kubernetesVersion?: string
  /**
   * Whether machines have public addresses.
   * @default private
   */
  readonly topology?: 'public' | 'private'
  /**
   * A network that exists, with subnets in all zones.
   * @default - a new network for this cluster alone
   */
  readonly vpc?: IVpc
  /**
   * Subnets of `vpc` for machines, one in each zone.
   * @default - the first private one of each zone, or with the topology `public` the first public one
   */
  readonly subnets?: readonly ISubnet[]
  /**
   * Subnets of `vpc` for the public load balancer and the bastion.
   * @default - the first public one of each zone
   */
  readonly utilitySubnets?: readonly ISubnet[]
  /**
   * A zone of Route 53 that gets the record `api.NAME`. The cluster's name must end with it.
   * @default - no record
   */
  readonly dnsZone?: string
  /**
   * The ID of `dnsZone`. You need it if a public and a private zone have that name.
   * @default - the zone is found by its name
   */
  readonly dnsZoneId?: string
  /**
   * A record in a private zone leads to the internal load balancer.
   * @default public
   */
  readonly dns?: 'public' | 'private'
  /**
   * Range of the new network, /16 to /22.
   * @default 10.0.0.0/16
   */
  readonly networkCidr?: string
  /** @default 10.244.0.0/16 */
  readonly podCidr?: string
  /** @default 10.96.0.0/12 */
  readonly serviceCidr?: string
  /**
   * With one NAT gateway for all zones, machines lose the internet when the first zone fails.
   * @default true
   */
  readonly natPerZone?: boolean
  /** @default https */
  readonly apiHealthCheck?: 'https' | 'tcp'
  /**
   * IDs of security groups that masters get in addition to their own.
   * @default - none
   */
  readonly masterSecurityGroups?: readonly string[]
  /**
   * IDs of security groups that workers get in addition to their own.
   * @default - none
   */
  readonly workerSecurityGroups?: readonly string[]
  /**
   * Ranges from which the Kubernetes API can be reached, through a public load balancer.
   * @default - none, and there is no public load balancer
   */
  readonly apiAccess?: readonly string[]
  /**
   * Ranges that the internal load balancer admits, such as those of the VPC or a VPN.
   * @default - only the cluster's own machines
   */
  readonly internalApiAccess?: readonly string[]
  /**
   * Ranges from which a bastion accepts SSH.
   * @default - none, and there is no bastion
   */
  readonly sshAccess?: readonly string[]
  /**
   * Name of an EC2 key pair that may log in to all machines.
   * @default - none
   */
  readonly sshKeyName?: string
  /**
   * Instead of `sshKeyName`: a public key in the format of OpenSSH.
   * @default - none
   */
  readonly sshPublicKey?: string
  /**
   * Without a bastion, `sshAccess` applies to the machines themselves.
   * @default - true if there is `sshAccess`
   */
  readonly bastion?: boolean
  /**
   * `s3://BUCKET` or `s3://BUCKET/FOLDER`: a public bucket in the region of the stack, for the keys with which AWS
   * verifies tokens of service accounts. Add it to a running cluster only together with `tokenIssuer: 'cluster'`.
   * @default - service accounts cannot have roles
   */
  readonly discoveryStore?: string
  /**
   * A running cluster needs `cluster` for one rolling update while it gets or loses `discoveryStore`.
   * @default discoveryStore
   */
  readonly tokenIssuer?: 'cluster' | 'discoveryStore'
  /**
   * Service accounts that get a role; see `serviceAccountRole`. They need `discoveryStore`.
   * @default - none
   */
  readonly serviceAccounts?: { readonly namespace: string; readonly name: string }[]
  /**
   * As `spec.backups` in a declaration. The masters' role may write to the destination.
   * @default - every 15 minutes, to the bucket of the state store only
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
 * A highly available Kubernetes cluster in any stack. The state store's bucket and the volumes of etcd are not part of
 * the stack, so that its data survives it.
 *
 * Synthesis writes the cluster's declaration to `cdk.out/NAME.yaml`. Machines wait until it is in the state store:
 * `holdfast create -f cdk.out/NAME.yaml --state s3://BUCKET --yes`.
 */
export class HoldfastCluster extends Construct {
  /** Address of the Kubernetes API inside the network. */
  readonly endpoint: string
  /** Grant them more permissions as you would any role. Only pods in the host's network can use them. */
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
        `${message}. ${remedy} If the cluster already runs, deploy with --ignore-errors.`,
      )
    const { vpc, subnets, utilitySubnets, topology } = props
    if (!vpc && topology !== 'public' && props.zones.length > 1 && props.natPerZone === undefined)
      Annotations.of(this).addInfo(natNotice)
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
