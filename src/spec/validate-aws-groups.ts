import type { Problem } from '../common/errors.ts'
import type { InstanceGroupSpec } from './types.ts'
import { type Fault, longestPolicy, permissionFaults } from './validate-iam.ts'

/** `/dev/sdf` to `/dev/sdp`, the names that AWS recommends for disks of data. */
export const rawDiskLetters = 'fghijklmnop'
const largestDiskGib = 16_384
/** Debian's image has 8 GiB, and Kubernetes' programs and images need room too. */
const smallestRootGib = 12
const mostInstanceTypes = 40

/** What AWS would refuse about a group's machines. Pure. */
export const awsGroupProblems = (group: InstanceGroupSpec, index: number): Problem[] =>
  [sizeFaults, diskFaults, mixFaults, iamFaults]
    .flatMap((faultsOf) => faultsOf(group))
    .map(([field, message, remedy]) => ({
      severity: 'error',
      path: `groups[${index}].spec.${field}`,
      message,
      remedy,
    }))

function sizeFaults({ metadata: { name }, spec: { size, maxSize, role } }: InstanceGroupSpec): Fault[] {
  if (maxSize === undefined) return []
  if (role === 'master') return [['maxSize', `master group ${name} cannot grow`, 'Leave it out.']]
  if (maxSize >= size) return []
  return [
    ['maxSize', `group ${name} has ${size} machines, but its maxSize is ${maxSize}`, `Use ${size} or more.`],
  ]
}

function diskFaults({
  metadata,
  spec: { role, rawDisks = [], rootVolumeSizeGib },
}: InstanceGroupSpec): Fault[] {
  if (role === 'master' && rawDisks.length > 0)
    return [['rawDisks', `master group ${metadata.name} cannot have raw disks`, 'Give them to workers.']]
  if (rawDisks.length > rawDiskLetters.length)
    return [
      ['rawDisks', `${rawDisks.length} raw disks are too many`, `Use at most ${rawDiskLetters.length}.`],
    ]
  const outside = (field: string, gib: number | undefined, least: number): Fault[] =>
    gib === undefined || (gib >= least && gib <= largestDiskGib)
      ? []
      : [[field, `a disk cannot have ${gib} GiB`, `Use ${least} to ${largestDiskGib}.`]]
  return [
    ...outside('rootVolumeSizeGib', rootVolumeSizeGib, smallestRootGib),
    ...rawDisks.flatMap(({ sizeGib }, at) => outside(`rawDisks[${at}].sizeGib`, sizeGib, 1)),
  ]
}

function mixFaults({ metadata, spec: { role, mixedInstancesPolicy } }: InstanceGroupSpec): Fault[] {
  if (!mixedInstancesPolicy) return []
  const field = 'mixedInstancesPolicy'
  if (role === 'master')
    return [[field, `master group ${metadata.name} cannot have spot or mixed instances`, 'Leave it out.']]
  const { instances = [], onDemandBase = 0, onDemandAboveBase = 100 } = mixedInstancesPolicy
  const faults: Fault[] = []
  if (instances.length > mostInstanceTypes || new Set(instances).size < instances.length)
    faults.push([
      `${field}.instances`,
      'AWS refuses this list',
      `Name each type once, and at most ${mostInstanceTypes}.`,
    ])
  if (onDemandBase < 0) faults.push([`${field}.onDemandBase`, 'onDemandBase is negative', 'Use 0 or more.'])
  if (onDemandAboveBase < 0 || onDemandAboveBase > 100)
    faults.push([`${field}.onDemandAboveBase`, `${onDemandAboveBase} is not a percentage`, 'Use 0 to 100.'])
  return faults
}

const iamFaults = ({ metadata, spec: { role, iam = {} } }: InstanceGroupSpec): Fault[] =>
  permissionFaults(iam, `group ${metadata.name}`, longestPolicy[role]).map(([field, ...words]) => [
    `iam.${field}`,
    ...words,
  ])
