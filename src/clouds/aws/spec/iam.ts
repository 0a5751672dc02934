import { messageOf } from '../../../base/errors.ts'
import { statementsOf } from '../../../spec/aws.ts'
import type { Permissions } from '../../../spec/types.ts'

/** The inline policies of a role have 10,240 characters together, and Holdfast's own take the rest. */
export const longestPolicy = { master: 1_500, node: 8_000, serviceAccount: 10_000 } as const
const mostManagedPolicies = 10

export type FieldError = [field: string, message: string, remedy: string]

/** What IAM would refuse about the permissions of a role. Pure. */
export function permissionErrors(
  { policy, managedPolicies = [] }: Permissions,
  whose: string,
  longest: number,
): FieldError[] {
  const errors = managedPolicies.flatMap((arn, at): FieldError[] =>
    /^arn:[a-z-]+:iam::(aws|\d{12}):policy\/[\w+=,.@/-]+$/.test(arn)
      ? []
      : [
          [
            `managedPolicies[${at}]`,
            `"${arn}" is not the ARN of a policy`,
            'Use one such as arn:aws:iam::123456789012:policy/mine.',
          ],
        ],
  )
  if (managedPolicies.length > mostManagedPolicies)
    errors.push([
      'managedPolicies',
      'a role cannot have so many policies',
      `Use at most ${mostManagedPolicies}.`,
    ])
  const wrong = policy === undefined ? undefined : policyError(policy, longest)
  if (wrong) errors.push(['policy', `the policy of ${whose} ${wrong[0]}`, wrong[1]])
  return errors
}

function policyError(policy: string, longest: number): [message: string, remedy: string] | undefined {
  const example = 'Write statements such as [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}].'
  let statements: Record<string, unknown>[]
  try {
    statements = statementsOf(policy)
  } catch (error) {
    return [`is not valid JSON for IAM: ${messageOf(error)}`, example]
  }
  for (const [at, statement] of statements.entries()) {
    const reason = statementError(statement)
    if (reason) return [`is not valid: statement ${at + 1} ${reason}`, example]
  }
  const { length } = JSON.stringify(statements)
  if (length <= longest) return undefined
  return [
    `has ${length} characters, but only ${longest} fit into the role`,
    'Create a policy, and name it in managedPolicies.',
  ]
}

const statementFields = ['Sid', 'Effect', 'Action', 'NotAction', 'Resource', 'NotResource', 'Condition']

function statementError(statement: Record<string, unknown>): string | undefined {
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
