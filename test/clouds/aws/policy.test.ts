import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { operatorCalls } from '../../../src/clouds/aws/api.ts'
import handlers from '../../../src/clouds/aws/handler-permissions.json' with { type: 'json' }
import { discoveryPolicy, operatorPolicy } from '../../../src/clouds/aws/policy.ts'

const folder = join(import.meta.dirname, '../../../src/clouds/aws')
const sources = readdirSync(folder, { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.ts') && !name.startsWith('agent/'))
  .map((name) => readFileSync(join(folder, name), 'utf8'))
  .join('\n')

test('the policy has the calls that the code makes, and no others', () => {
  const made = [...sources.matchAll(/\.(?:call|all|rest|json)\(\s*'(\w+)',\s*([^,)]+)/g)].flatMap(
    ([, service, actions = '']) =>
      [...actions.matchAll(/'([A-Z]\w+)'/g)].map(([, action]) => `${service}:${action}`),
  )
  const listed = Object.entries(operatorCalls).flatMap(([service, actions]) =>
    actions.map((action) => `${service}:${action}`),
  )

  expect([...new Set(made)].sort()).toEqual(listed.sort())
})

test('the policy fits into one, and allows nothing that no resource of the stack needs', () => {
  const policy = operatorPolicy('b'.repeat(40), 'aws-us-gov')
  const allowed = policy.Statement.flatMap(({ Action }) => Action)

  // AWS's limit for a managed policy.
  expect(JSON.stringify(policy).length).toBeLessThan(6_144)
  expect(allowed.filter((action, at) => allowed.indexOf(action) < at)).toEqual(['iam:GetRole'])
  for (const action of ['ec2:RunInstances', 'iam:PassRole', 'cloudformation:CreateStack'])
    expect(allowed).toContain(action)
  expect(Object.keys(handlers)).not.toContain('AWS::S3::Bucket')
})

test('the policy for a discovery store has what CloudFormation calls beside IAM', () => {
  expect(discoveryPolicy('keys').Statement).toContainEqual(
    expect.objectContaining({ Action: ['sso:ListInstances'], Resource: '*' }),
  )
})
