import { operatorCalls } from './api.ts'
import handlers from './handler-permissions.json' with { type: 'json' }
import { tags } from './tags.ts'

interface Statement {
  Sid: string
  Effect: 'Allow'
  Action: string[]
  Resource: string | string[]
  Condition?: Record<string, Record<string, string>>
}

/** CloudFormation looks up the current image's ID with the deploying user's permissions. */
const forParameters = ['ssm:GetParameters']
/** Services for which AWS creates a role when an account first uses them. */
const linkedRoles = 'iam:CreateServiceLinkedRole'

/**
 * A policy with exactly what an operator needs: the calls of Holdfast, and those that CloudFormation makes in the
 * operator's name for each kind of resource in the stack. The latter come from AWS's own resource schemas.
 */
export function operatorPolicy(bucket: string): { Version: '2012-10-17'; Statement: Statement[] } {
  const own = Object.entries(operatorCalls).flatMap(([service, actions]) =>
    actions.map((action) => `${service}:${action}`),
  )
  const forStack = Object.values(handlers).flat()
  const all = [...new Set([...own, ...forStack, ...forParameters])]
    .filter((action) => action !== linkedRoles)
    .sort()
  const withoutCovered = all.filter(
    (action) => !all.some((other) => other !== action && covers(other, action)),
  )
  const [iam, others] = [
    withoutCovered.filter((action) => action.startsWith('iam:')),
    withoutCovered.filter((action) => !action.startsWith('iam:')),
  ]
  return {
    Version: '2012-10-17',
    Statement: [
      { Sid: 'Infrastructure', Effect: 'Allow', Action: others, Resource: '*' },
      {
        Sid: 'RolesOfMachines',
        Effect: 'Allow',
        Action: iam,
        Resource: ['arn:aws:iam::*:role/holdfast-*', 'arn:aws:iam::*:instance-profile/holdfast-*'],
      },
      {
        Sid: 'RolesOfServices',
        Effect: 'Allow',
        Action: [linkedRoles],
        Resource: 'arn:aws:iam::*:role/aws-service-role/*',
      },
      {
        Sid: 'CommandsOnMachines',
        Effect: 'Allow',
        Action: ['ec2-instance-connect:SendSSHPublicKey'],
        Resource: 'arn:aws:ec2:*:*:instance/*',
        // Only machines of clusters: the key makes its owner root.
        Condition: { Null: { [`aws:ResourceTag/${tags.cluster}`]: 'false' } },
      },
      {
        Sid: 'SshEntrance',
        Effect: 'Allow',
        Action: ['ec2-instance-connect:OpenTunnel'],
        Resource: 'arn:aws:ec2:*:*:instance-connect-endpoint/*',
        Condition: { NumericEquals: { 'ec2-instance-connect:remotePort': '22' } },
      },
      {
        Sid: 'StateStore',
        Effect: 'Allow',
        Action: ['s3:GetObject', 's3:ListBucket', 's3:PutObject'],
        Resource: [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`],
      },
      {
        Sid: 'OldBackups',
        Effect: 'Allow',
        Action: ['s3:DeleteObject'],
        Resource: `arn:aws:s3:::${bucket}/*.holdfast/backups/*`,
      },
    ],
  }
}

/** Whether a pattern such as `ec2:Describe*` includes an action. */
const covers = (pattern: string, action: string): boolean =>
  pattern.endsWith('*') && action.startsWith(pattern.slice(0, -1))
