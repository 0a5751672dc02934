import { messageOf, type Problem } from '../common/errors.ts'
import { statementsOf } from './aws.ts'
import type { InstanceGroupSpec } from './types.ts'

/** `/dev/sdf` to `/dev/sdp`, the names that AWS recommends for disks of data. */
export const rawDiskLetters = 'fghijklmnop'
const largestDiskGib = 16_384
/** Debian's image has 8 GiB, and Kubernetes' programs and images need room too. */
const smallestRootGib = 12
/** The inline policies of a role have 10,240 characters together, and Holdfast's own take the rest. */
export const longestPolicy = { master: 1_500, node: 8_000 } as const
const mostManagedPolicies = 10
const mostInstanceTypes = 40

type Fault = [field: string, message: string, remedy: string]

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

function iamFaults({ metadata, spec: { role, iam = {} } }: InstanceGroupSpec): Fault[] {
  const { policy, managedPolicies = [] } = iam
  const faults = managedPolicies.flatMap((arn, at): Fault[] =>
    /^arn:[a-z-]+:iam::(aws|\d{12}):policy\/[\w+=,.@/-]+$/.test(arn)
      ? []
      : [
          [
            `iam.managedPolicies[${at}]`,
            `"${arn}" is not the ARN of a policy`,
            'Use one such as arn:aws:iam::123456789012:policy/mine.',
          ],
        ],
  )
  if (managedPolicies.length > mostManagedPolicies)
    faults.push([
      'iam.managedPolicies',
      'a role cannot have so many policies',
      `Use at most ${mostManagedPolicies}.`,
    ])
  const wrong = policy === undefined ? undefined : policyFault(policy, longestPolicy[role])
  if (wrong) faults.push(['iam.policy', `the policy of group ${metadata.name} ${wrong[0]}`, wrong[1]])
  return faults
}

function policyFault(policy: string, longest: number): [message: string, remedy: string] | undefined {
  const example = 'Write statements such as [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}].'
  let statements: Record<string, unknown>[]
  try {
    statements = statementsOf(policy)
  } catch (error) {
    return [`is not valid JSON for IAM: ${messageOf(error)}`, example]
  }
  for (const [at, statement] of statements.entries()) {
    const fault = statementFault(statement)
    if (fault) return [`is not valid: statement ${at + 1} ${fault}`, example]
  }
  const { length } = JSON.stringify(statements)
  if (length <= longest) return undefined
  return [
    `has ${length} characters, but only ${longest} fit into the role`,
    'Create a policy, and name it in managedPolicies.',
  ]
}

const statementFields = ['Sid', 'Effect', 'Action', 'NotAction', 'Resource', 'NotResource', 'Condition']

function statementFault(statement: Record<string, unknown>): string | undefined {
  const unknown = Object.keys(statement).find((name) => !statementFields.includes(name))
  if (unknown) return `has the field ${unknown}`
  if (statement.Effect !== 'Allow' && statement.Effect !== 'Deny') return 'needs the Effect Allow or Deny'
  const hasOne = (name: string, form: RegExp): boolean => {
    const [given, other] = [statement[name], statement[`Not${name}`]].filter((one) => one !== undefined)
    const values: unknown[] = [given].flat()
    return (
      other === undefined &&
      values.length > 0 &&
      values.every((one) => typeof one === 'string' && form.test(one))
    )
  }
  if (!hasOne('Action', /^(\*|[a-z\d-]+:[\w*?]+)$/i)) return 'needs an Action such as s3:GetObject'
  return hasOne('Resource', /^(\*$|arn:)/) ? undefined : 'needs a Resource: an ARN or *'
}
