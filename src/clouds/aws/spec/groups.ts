import { error, type Problem, warning, withoutRepeats } from '../../../base/errors.ts'
import { nearest } from '../../../spec/nearest.ts'
import type { InstanceGroupSpec } from '../../../spec/types.ts'
import { type FieldError, longestPolicy, permissionErrors } from './iam.ts'

/** `/dev/sdf` to `/dev/sdp`, the names that AWS recommends for disks of data. */
export const rawDiskLetters = 'fghijklmnop'
const largestDiskGib = 16_384
/** Debian's image has 8 GiB, and Kubernetes' programs and images need room too. */
const smallestRootGib = 12
const mostInstanceTypes = 40

/** What AWS would refuse about a group's machines. Pure. */
export const awsGroupProblems = (group: InstanceGroupSpec, index: number): Problem[] =>
  [sizeErrors, diskErrors, mixErrors, iamErrors]
    .flatMap((errorsOf) => errorsOf(group))
    .map(([field, message, remedy]) => error(`groups[${index}].spec.${field}`, message, remedy))

const sizes = ['nano', 'micro', 'small', 'medium', 'large', 'xlarge', '2xlarge', '4xlarge']
const typeForm = /^[a-z][a-z\d-]*\.(nano|micro|small|medium|large|\d*xlarge|metal(-\d+xl)?)$/
const memoryOfSmallest: Record<string, string> = { nano: '0.5 GiB', micro: '1 GiB' }

/** Only warnings, because AWS keeps adding types, and `update cluster` asks it. One for each type and role. Pure. */
export function machineTypeProblems(groups: readonly InstanceGroupSpec[]): Problem[] {
  const found = groups.flatMap(({ spec: { role, machineType, mixedInstancesPolicy } }, index) =>
    [machineType ?? [], mixedInstancesPolicy?.instances ?? []].flat().flatMap((type) => {
      const path = `groups[${index}].spec.${type === machineType ? 'machineType' : 'mixedInstancesPolicy'}`
      const [family, size = ''] = type.split('.')
      if (!typeForm.test(type)) {
        const meant = nearest(size, sizes)
        return warning(
          path,
          `${type} does not look like an instance type`,
          meant ? `Did you mean ${family}.${meant}?` : 'Use one such as t3.medium.',
        )
      }
      const memory = memoryOfSmallest[size]
      if (!memory || (role === 'node' && size === 'micro')) return []
      return warning(
        path,
        `${type} has ${memory} of memory, which is too little for a ${role === 'master' ? 'master' : 'worker'}`,
        `Use ${family}.medium or larger.`,
      )
    }),
  )
  return withoutRepeats(found)
}

/** EC2 Auto Scaling terminates healthy machines without asking Holdfast. Only the declaration can prevent that. Pure. */
export function terminationWarnings({ metadata, spec }: InstanceGroupSpec, index: number): Problem[] {
  if (!spec.rawDisks?.length && spec.repair?.replace !== false) return []
  const [path, lost] = [`groups[${index}].spec`, `healthy machines of ${metadata.name}, and their data,`]
  const hasSpot = (spec.mixedInstancesPolicy?.onDemandAboveBase ?? 100) < 100
  return [
    spec.role === 'node' && spec.zones.length > 1
      ? warning(
          `${path}.zones`,
          `AWS may terminate ${lost} to balance the zones`,
          'Use one group for each zone.',
        )
      : [],
    hasSpot
      ? warning(
          `${path}.mixedInstancesPolicy`,
          `AWS may terminate ${lost} if they are spot instances`,
          'Set onDemandAboveBase to 100.',
        )
      : [],
  ].flat()
}

function sizeErrors({ metadata: { name }, spec: { size, maxSize, role } }: InstanceGroupSpec): FieldError[] {
  if (maxSize === undefined) return []
  if (role === 'master') return [['maxSize', `master group ${name} cannot grow`, 'Leave it out.']]
  if (maxSize >= size) return []
  return [
    ['maxSize', `group ${name} has ${size} machines, but its maxSize is ${maxSize}`, `Use ${size} or more.`],
  ]
}

function diskErrors({
  metadata,
  spec: { role, rawDisks = [], rootVolumeSizeGib },
}: InstanceGroupSpec): FieldError[] {
  if (role === 'master' && rawDisks.length > 0)
    return [['rawDisks', `master group ${metadata.name} cannot have raw disks`, 'Give them to workers.']]
  if (rawDisks.length > rawDiskLetters.length)
    return [
      ['rawDisks', `${rawDisks.length} raw disks are too many`, `Use at most ${rawDiskLetters.length}.`],
    ]
  const outside = (field: string, gib: number | undefined, least: number): FieldError[] =>
    gib === undefined || (gib >= least && gib <= largestDiskGib)
      ? []
      : [[field, `a disk cannot have ${gib} GiB`, `Use ${least} to ${largestDiskGib}.`]]
  return [
    ...outside('rootVolumeSizeGib', rootVolumeSizeGib, smallestRootGib),
    ...rawDisks.flatMap(({ sizeGib }, at) => outside(`rawDisks[${at}].sizeGib`, sizeGib, 1)),
  ]
}

function mixErrors({ metadata, spec: { role, mixedInstancesPolicy } }: InstanceGroupSpec): FieldError[] {
  if (!mixedInstancesPolicy) return []
  const field = 'mixedInstancesPolicy'
  if (role === 'master')
    return [[field, `master group ${metadata.name} cannot have spot or mixed instances`, 'Leave it out.']]
  const { instances = [], onDemandBase = 0, onDemandAboveBase = 100 } = mixedInstancesPolicy
  const errors: FieldError[] = []
  if (instances.length > mostInstanceTypes || new Set(instances).size < instances.length)
    errors.push([
      `${field}.instances`,
      'AWS refuses this list',
      `Name each type once, and at most ${mostInstanceTypes}.`,
    ])
  if (onDemandBase < 0) errors.push([`${field}.onDemandBase`, 'onDemandBase is negative', 'Use 0 or more.'])
  if (onDemandAboveBase < 0 || onDemandAboveBase > 100)
    errors.push([`${field}.onDemandAboveBase`, `${onDemandAboveBase} is not a percentage`, 'Use 0 to 100.'])
  return errors
}

const iamErrors = ({ metadata, spec: { role, iam = {} } }: InstanceGroupSpec): FieldError[] =>
  permissionErrors(iam, `group ${metadata.name}`, longestPolicy[role]).map(([field, ...words]) => [
    `iam.${field}`,
    ...words,
  ])
