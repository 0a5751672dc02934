import type { Problem } from '../common/errors.ts'
import { parseCidr, tryRange } from './cidr.ts'
import { andList } from './nearest.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from './types.ts'

/** A VPC has at most a /16. With less than a /22, the smallest subnets would be too small for AWS. */
const networkPrefixes = [16, 22] as const
/** `/dev/sdf` to `/dev/sdp`, the names that AWS recommends for disks of data. */
export const rawDiskLetters = 'fghijklmnop'
const largestDiskGib = 16_384

/** AWS' requirements for networks, machines and access that can be checked without an account. Pure. */
export const awsFieldProblems = ({ cluster, groups }: Declaration): Problem[] => [
  ...networkProblems(cluster),
  ...accessProblems(cluster),
  ...groups.flatMap(groupProblems),
  ...groups.flatMap(diskProblems),
  ...foreignGroupProblems(cluster, groups),
]

const error = (path: string, message: string, remedy: string): Problem => ({
  severity: 'error',
  path,
  message,
  remedy,
})
const blocker = (...given: Parameters<typeof error>): Problem => ({ ...error(...given), blocks: 'update' })

function networkProblems({ spec }: ClusterSpec): Problem[] {
  const { networking, aws = {} } = spec
  const problems: Problem[] = []
  if (networking.kind === 'routed') {
    const message = 'routed needs one layer-2 network, which AWS does not have'
    problems.push(error('cluster.spec.networking.kind', message, 'Use vxlan.'))
  }
  const range = tryRange(networking.machineCidr ?? '')
  const [largest, smallest] = networkPrefixes
  if (range && !aws.vpc && (range.prefix < largest || range.prefix > smallest)) {
    const message = `this cluster's VPC cannot have the prefix length ${range.prefix}`
    problems.push(error('cluster.spec.networking.machineCidr', message, `Use ${largest} to ${smallest}.`))
  }
  if (aws.vpc !== undefined && !/^vpc-([0-9a-f]{8}|[0-9a-f]{17})$/.test(aws.vpc))
    problems.push(
      error('cluster.spec.aws.vpc', `"${aws.vpc}" is not the ID of a VPC`, 'Use one such as vpc-12345678.'),
    )
  return problems
}

function accessProblems({ spec: { aws = {} } }: ClusterSpec): Problem[] {
  return (['apiAccess', 'sshAccess'] as const).flatMap((field) =>
    (aws[field] ?? []).flatMap((text, index) => {
      const path = `cluster.spec.aws.${field}[${index}]`
      const parsed = parseCidr(text)
      if ('fault' in parsed) return [error(path, parsed.fault, parsed.remedy)]
      if (field === 'apiAccess' || parsed.range.prefix > 0) return []
      return [
        error(
          path,
          'SSH would be open to the whole internet',
          'Name your own addresses, such as 192.0.2.0/24.',
        ),
      ]
    }),
  )
}

function groupProblems({ metadata, spec }: InstanceGroupSpec, index: number): Problem[] {
  const { size, maxSize, role } = spec
  const path = `groups[${index}].spec`
  const problems: Problem[] = []
  if (maxSize !== undefined && role === 'master')
    problems.push(error(`${path}.maxSize`, `master group ${metadata.name} cannot grow`, 'Leave it out.'))
  else if (maxSize !== undefined && maxSize < size) {
    const message = `group ${metadata.name} has ${size} machines, but its maxSize is ${maxSize}`
    problems.push(error(`${path}.maxSize`, message, `Use ${size} or more.`))
  }
  return problems
}

function diskProblems(
  { metadata, spec: { role, rawDisks = [] } }: InstanceGroupSpec,
  index: number,
): Problem[] {
  const path = `groups[${index}].spec.rawDisks`
  if (role === 'master' && rawDisks.length > 0)
    return [error(path, `master group ${metadata.name} cannot have raw disks`, 'Give them to workers.')]
  if (rawDisks.length > rawDiskLetters.length)
    return [error(path, `${rawDisks.length} raw disks are too many`, `Use at most ${rawDiskLetters.length}.`)]
  return rawDisks.flatMap(({ sizeGib }, at) =>
    sizeGib >= 1 && sizeGib <= largestDiskGib
      ? []
      : [error(`${path}[${at}].sizeGib`, `a disk cannot have ${sizeGib} GiB`, `Use 1 to ${largestDiskGib}.`)],
  )
}

/** A security group belongs to one network, so an existing group cannot be used in a new network. */
function foreignGroupProblems({ spec }: ClusterSpec, groups: readonly InstanceGroupSpec[]): Problem[] {
  const index = groups.findIndex((group) => group.spec.securityGroups.some((id) => id.startsWith('sg-')))
  const ids = [...new Set(groups.flatMap((group) => group.spec.securityGroups))].filter((id) =>
    id.startsWith('sg-'),
  )
  if (index < 0 || spec.aws?.vpc) return []
  const message = `${andList(ids)} cannot be used in the new network that the cluster gets`
  return [
    blocker(
      `groups[${index}].spec.securityGroups`,
      message,
      'Name their network with --vpc, or in cluster.spec.aws.vpc.',
    ),
  ]
}
