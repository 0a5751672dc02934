import { error, type Problem, warning, withoutRepeats } from '../../../base/errors.ts'
import { nearest } from '../../../spec/nearest.ts'
import type { InstanceGroupSpec } from '../../../spec/types.ts'
import { type FieldError, maxPolicyLength, permissionErrors } from './iam.ts'

/** `/dev/sdf` to `/dev/sdp`, the names that AWS recommends for data volumes. */
export const rawDiskLetters = 'fghijklmnop'
const maxDiskGib = 16_384
/** The Debian image is 8 GiB, and the Kubernetes binaries and images need disk space too. */
const minRootGib = 12
const maxInstanceTypes = 40

/** Group settings that AWS would reject. Pure. */
export const awsGroupProblems = (group: InstanceGroupSpec, index: number): Problem[] =>
  [sizeErrors, diskErrors, mixErrors, iamErrors]
    .flatMap((errorsOf) => errorsOf(group))
    .map(([field, message, remedy]) => error(`groups[${index}].spec.${field}`, message, remedy))

const sizes = ['nano', 'micro', 'small', 'medium', 'large', 'xlarge', '2xlarge', '4xlarge']
const typeForm = /^[a-z][a-z\d-]*\.(nano|micro|small|medium|large|\d*xlarge|metal(-\d+xl)?)$/
const memoryOfSmallest: Record<string, string> = { nano: '0.5 GiB', micro: '1 GiB' }

/** Only warns, once per type and role, because AWS keeps adding types and `update cluster` checks with EC2. Pure. */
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
          meant ? `Did you mean ${family}.${meant}?` : 'Use a type such as t3.medium.',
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

/** EC2 Auto Scaling terminates healthy machines without consulting Holdfast. Only the spec can prevent that. Pure. */
export function terminationWarnings({ metadata, spec }: InstanceGroupSpec, index: number): Problem[] {
  if (!spec.rawDisks?.length && spec.repair?.replace !== false) return []
  if ((spec.mixedInstancesPolicy?.onDemandAboveBase ?? 100) >= 100) return []
  return [
    warning(
      `groups[${index}].spec.mixedInstancesPolicy`,
      `AWS may terminate healthy machines in ${metadata.name}, losing their data, if they are spot instances`,
      'Set onDemandAboveBase to 100.',
    ),
  ]
}

function sizeErrors({ metadata: { name }, spec: { size, maxSize, role } }: InstanceGroupSpec): FieldError[] {
  if (maxSize === undefined) return []
  if (role === 'master') return [['maxSize', `master group ${name} cannot autoscale`, 'Remove the field.']]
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
    return [['rawDisks', `master group ${metadata.name} cannot have raw disks`, 'Use a worker group.']]
  if (rawDisks.length > rawDiskLetters.length)
    return [['rawDisks', `too many raw disks: ${rawDisks.length}`, `Use at most ${rawDiskLetters.length}.`]]
  const outside = (field: string, gib: number | undefined, least: number): FieldError[] =>
    gib === undefined || (gib >= least && gib <= maxDiskGib)
      ? []
      : [[field, `disk size ${gib} GiB is out of range`, `Use ${least} to ${maxDiskGib}.`]]
  return [
    ...outside('rootVolumeSizeGib', rootVolumeSizeGib, minRootGib),
    ...rawDisks.flatMap(({ sizeGib }, at) => outside(`rawDisks[${at}].sizeGib`, sizeGib, 1)),
  ]
}

function mixErrors({ metadata, spec: { role, mixedInstancesPolicy } }: InstanceGroupSpec): FieldError[] {
  if (!mixedInstancesPolicy) return []
  const field = 'mixedInstancesPolicy'
  if (role === 'master')
    return [[field, `master group ${metadata.name} cannot have spot or mixed instances`, 'Remove the field.']]
  const { instances = [], onDemandBase = 0, onDemandAboveBase = 100 } = mixedInstancesPolicy
  const errors: FieldError[] = []
  if (instances.length > maxInstanceTypes || new Set(instances).size < instances.length)
    errors.push([
      `${field}.instances`,
      'duplicate or too many instance types',
      `List at most ${maxInstanceTypes} types, each once.`,
    ])
  if (onDemandBase < 0) errors.push([`${field}.onDemandBase`, 'onDemandBase is negative', 'Use 0 or more.'])
  if (onDemandAboveBase < 0 || onDemandAboveBase > 100)
    errors.push([`${field}.onDemandAboveBase`, `${onDemandAboveBase} is not a percentage`, 'Use 0 to 100.'])
  return errors
}

const iamErrors = ({ metadata, spec: { role, iam = {} } }: InstanceGroupSpec): FieldError[] =>
  permissionErrors(iam, `group ${metadata.name}`, maxPolicyLength[role]).map(([field, ...words]) => [
    `iam.${field}`,
    ...words,
  ])
