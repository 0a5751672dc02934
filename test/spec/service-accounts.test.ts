import { expect, test } from 'vitest'
import type { Machine } from '../../src/core/inventory.ts'
import { issuerProblems } from '../../src/core/plan/apply-problems.ts'
import { outdatedMachines, userDataFor } from '../../src/core/plan/machine-settings.ts'
import { declarationFromFlags } from '../../src/spec/flags.ts'
import { discoveryOf, roleNameOf } from '../../src/spec/service-accounts.ts'
import type { AwsSpec, Declaration } from '../../src/spec/types.ts'
import { validateDeclaration } from '../../src/spec/validate.ts'

function declared(aws: AwsSpec, kubernetesVersion = '1.36.0', zones = 'eu-west-1a'): Declaration {
  const { declaration } = declarationFromFlags({ name: 'k8s.example.com', zones, kubernetesVersion })
  if (!declaration) throw new Error('no declaration')
  declaration.cluster.spec.aws = aws
  return declaration
}

const errorsOf = (declaration: Declaration) =>
  validateDeclaration(declaration).flatMap(({ severity, path }) => (severity === 'error' ? [path] : []))
const discoveryStore = 's3://keys/clusters/'
const web = { namespace: 'shop', name: 'web' }

test.each<[string, AwsSpec, string[]]>([
  ['a store with an account', { discoveryStore, serviceAccounts: [web] }, []],
  ['accounts without a store', { serviceAccounts: [web] }, ['discoveryStore']],
  ['a bucket with a dot', { discoveryStore: 's3://keys.example.com' }, ['discoveryStore']],
  ['another kind of store', { discoveryStore: 'gs://keys' }, ['discoveryStore']],
  ['a folder that a URL would change', { discoveryStore: 's3://keys/../a b' }, ['discoveryStore']],
  ['an address that is too long', { discoveryStore: `s3://keys/${'a'.repeat(200)}` }, ['discoveryStore']],
  ['an account twice', { discoveryStore, serviceAccounts: [web, web] }, ['serviceAccounts[1].name']],
  [
    'a wildcard and a broken policy',
    { discoveryStore, serviceAccounts: [{ namespace: '*', name: 'web', policy: '{' }] },
    ['serviceAccounts[0].policy', 'serviceAccounts[0].namespace'],
  ],
])('%s', (_, aws, fields) => {
  expect(errorsOf(declared(aws))).toEqual(fields.map((field) => `cluster.spec.aws.${field}`))
})

test('Kubernetes 1.35 is refused', () => {
  expect(errorsOf(declared({ discoveryStore }, '1.35.4'))).toEqual(['cluster.spec.aws.discoveryStore'])
})

test('the issuer is in the cluster’s region, and not in the folder of a kops cluster with its name', () => {
  expect(discoveryOf(declared({ discoveryStore, uuid: '1' }, '1.36.0', 'cn-north-1a').cluster)?.issuer).toBe(
    'https://keys.s3.cn-north-1.amazonaws.com.cn/clusters/k8s.example.com-1',
  )
})

test('names of roles fit into IAM, and differ between clusters and long accounts', () => {
  const names = ['1', '2'].flatMap((uuid) =>
    ['a', 'b'].map((end) => roleNameOf(declared({ uuid }).cluster, { ...web, name: 'x'.repeat(99) + end })),
  )

  expect(new Set(names).size).toBe(4)
  for (const name of names) expect(name).toMatch(/^holdfast-[\w.-]{55}$/)
})

const stages = {
  none: {},
  accepted: { discoveryStore, tokenIssuer: 'cluster' },
  signing: { discoveryStore },
  other: { discoveryStore: 's3://other', tokenIssuer: 'cluster' },
} as const

test.each<[(keyof typeof stages)[], keyof typeof stages, boolean]>([
  [[], 'signing', true],
  [['none'], 'signing', false],
  [['none'], 'accepted', true],
  [['none', 'accepted'], 'signing', false],
  [['accepted', 'signing'], 'signing', true],
  [['accepted', 'signing'], 'none', false],
  [['signing'], 'other', false],
  [['signing'], 'accepted', true],
  [['accepted'], 'none', true],
])('masters %j can roll to %s: %s', (running, wanted, isSafe) => {
  const machines = running.map((stage) => {
    const declaration = declared(stages[stage])
    const userData = userDataFor(declaration, declaration.groups[0], 'agent')
    return { role: 'master', group: userData.group, userData } as Machine
  })
  const declaration = declared(stages[wanted])

  expect(issuerProblems(declaration.cluster, { machines })).toHaveLength(isSafe ? 0 : 1)
  expect(outdatedMachines(declaration, { machines }, 'agent')).toHaveLength(
    running.filter((stage) => stage !== wanted).length,
  )
})
