import type { Partition } from '../../base/aws/endpoints.ts'
import { operatorCalls } from './api.ts'
import handlers from './handler-permissions.json' with { type: 'json' }
import { tags } from './spec/tags.ts'

interface Statement {
  Sid: string
  Effect: 'Allow'
  Action: string[]
  Resource: string | string[]
  Condition?: Record<string, Record<string, string>>
}

interface Policy {
  Version: '2012-10-17'
  Statement: Statement[]
}

/** AWS requires these to tag a stack, although no resource schema lists them. */
const implied = ['cloudformation:TagResource', 'cloudformation:UntagResource']

/**
 * What an operator needs: Holdfast's own calls, and those that CloudFormation makes on the operator's behalf for each
 * kind of resource in the stack. The latter come from AWS's resource schemas and from users' reports. Anyone who may
 * create roles for machines can give them any permission, so this is an administrator's policy.
 */
export function operatorPolicy(bucket: string, partition: Partition = 'aws'): Policy {
  const own = Object.entries(operatorCalls).flatMap(([service, actions]) =>
    actions.map((action) => `${service}:${action}`),
  )
  const named = [...new Set([...own, ...Object.values(handlers).flat(), ...implied])].sort()
  const all = named.filter((action) => !named.some((other) => other !== action && covers(other, action)))
  const arn = (rest: string): string => `arn:${partition}:${rest}`
  const allow = (
    Sid: string,
    Action: string[],
    resources: string[],
    Condition?: Statement['Condition'],
  ): Statement => ({
    Sid,
    Effect: 'Allow',
    Action,
    Resource: resources.length === 1 ? arn(resources.join()) : resources.map(arn),
    ...(Condition ? { Condition } : {}),
  })
  const linked = 'iam:CreateServiceLinkedRole'
  return {
    Version: '2012-10-17',
    Statement: [
      {
        Sid: 'Infrastructure',
        Effect: 'Allow',
        Action: all.filter((action) => !/^(iam|ssm):/.test(action)),
        Resource: '*',
      },
      allow(
        'RolesOfMachines',
        all.filter((action) => action.startsWith('iam:') && action !== linked),
        ['iam::*:role/holdfast-*', 'iam::*:instance-profile/holdfast-*'],
      ),
      // IAM authorizes a call on a nonexistent role against its ARN without the path.
      allow(
        'RolesOfServices',
        [linked, 'iam:GetRole'],
        ['iam::*:role/aws-service-role/*', 'iam::*:role/AWSServiceRoleFor*'],
      ),
      allow('Images', ['ssm:Get*'], ['ssm:*:*:parameter/aws/service/*']),
      // CloudFormation deletes the private half of a key pair, even if it was only given the public one.
      allow('KeyPairs', ['ssm:DeleteParameter'], ['ssm:*:*:parameter/ec2/keypair/*']),
      // Limited to cluster machines, because the key grants root access.
      allow('CommandsOnMachines', ['ec2-instance-connect:SendSSHPublicKey'], ['ec2:*:*:instance/*'], {
        Null: { [`aws:ResourceTag/${tags.cluster}`]: 'false' },
      }),
      allow('SshEntrance', ['ec2-instance-connect:OpenTunnel'], ['ec2:*:*:instance-connect-endpoint/*'], {
        NumericEquals: { 'ec2-instance-connect:remotePort': '22' },
      }),
      allow(
        'StateStore',
        ['s3:GetObject', 's3:ListBucket', 's3:PutObject'],
        [`s3:::${bucket}`, `s3:::${bucket}/*`],
      ),
      allow('OldBackups', ['s3:DeleteObject'], [`s3:::${bucket}/*.holdfast/backups/*`]),
    ],
  }
}

/** Additional permissions for a discovery store. They would push `operatorPolicy` over IAM's 6,144-character limit. */
export const discoveryPolicy = (bucket: string, partition: Partition = 'aws'): Policy => ({
  Version: '2012-10-17',
  Statement: [
    {
      Sid: 'PublicKeys',
      Effect: 'Allow',
      Action: ['s3:PutObject', 's3:PutObjectAcl'],
      Resource: `arn:${partition}:s3:::${bucket}/*`,
    },
    {
      Sid: 'IdentityProvider',
      Effect: 'Allow',
      Action: ['iam:*OpenIDConnectProvider*'],
      Resource: `arn:${partition}:iam::*:oidc-provider/${bucket}.s3.*`,
    },
    // CloudFormation's schema for an identity provider lists it.
    { Sid: 'IdentityCenter', Effect: 'Allow', Action: ['sso:ListInstances'], Resource: '*' },
  ],
})

/** Additional permissions for a backup destination. */
export const destinationPolicy = (bucket: string, partition: Partition = 'aws'): Policy => ({
  Version: '2012-10-17',
  Statement: [
    {
      Sid: 'CopiesOfBackups',
      Effect: 'Allow',
      Action: ['s3:DeleteObject', 's3:GetObject', 's3:ListBucket', 's3:PutObject'],
      Resource: [bucket, `${bucket}/*`].map((path) => `arn:${partition}:s3:::${path}`),
    },
  ],
})

/** Whether a pattern such as `ec2:Describe*` includes an action. */
const covers = (pattern: string, action: string): boolean =>
  pattern.endsWith('*') && action.startsWith(pattern.slice(0, -1))
