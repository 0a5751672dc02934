import { createPublicKey, type JsonWebKey, verify } from 'node:crypto'
import { expect } from 'vitest'
import { call, ensure, type Target } from './client.ts'
import { defined, eventually } from './wait.ts'

const accounts = '/api/v1/namespaces/default/serviceaccounts'
export const tokenFile = '/var/run/secrets/eks.amazonaws.com/serviceaccount/token'
const annotated = 'arn:aws:iam::123456789012:role/mine'

interface Container {
  env?: { name: string; value: string }[]
  volumeMounts?: { name: string }[]
}

const variablesOf = ({ env = [] }: Container) =>
  Object.fromEntries(env.map(({ name, value }) => [name, value]))

/** What the apiserver makes of pods of the declared account `uploader`, of an annotated one, and of others. */
export async function expectRolesInPods(client: Target, declaredRole: string, region: string): Promise<void> {
  async function admitted(serviceAccountName: string, spec: object = {}, annotations = {}) {
    const containers = [{ name: 'app', image: 'app' }]
    const pod = { metadata: { name: 'p', annotations }, spec: { serviceAccountName, containers, ...spec } }
    const { status, body } = await call(client, 'POST', '/api/v1/namespaces/default/pods?dryRun=All', pod)
    expect(status, body).toBe(201)
    return JSON.parse(body).spec
  }
  const annotations = { 'eks.amazonaws.com/role-arn': annotated }
  for (const metadata of [{ name: 'other' }, { name: 'annotated', annotations }, { name: 'uploader' }])
    await ensure(client, accounts, { metadata })

  await eventually('the policy is in force', 30_000, async () => {
    const { containers } = await admitted('uploader', { automountServiceAccountToken: false })
    expect(variablesOf(containers[0])).toEqual({
      AWS_ROLE_ARN: declaredRole,
      AWS_WEB_IDENTITY_TOKEN_FILE: tokenFile,
      AWS_REGION: region,
      AWS_DEFAULT_REGION: region,
      AWS_STS_REGIONAL_ENDPOINTS: 'regional',
    })
  })
  const { initContainers, containers, volumes } = await admitted(
    'annotated',
    {
      initContainers: [{ name: 'first', image: 'app' }],
      containers: [
        { name: 'proxy', image: 'app' },
        { name: 'app', image: 'app', env: [{ name: 'AWS_REGION', value: 'elsewhere' }] },
      ],
    },
    { 'eks.amazonaws.com/skip-containers': 'unknown, proxy' },
  )

  expect(variablesOf(initContainers[0]).AWS_ROLE_ARN).toBe(annotated)
  expect(variablesOf(containers[0])).toEqual({})
  expect(containers[1].env.map(({ value }: { value: string }) => value)).toEqual([
    'elsewhere',
    annotated,
    tokenFile,
    'regional',
  ])
  expect(containers[1].volumeMounts).toHaveLength(2)
  expect(volumes.slice(1)).toMatchObject([
    { projected: { sources: [{ serviceAccountToken: { audience: 'sts.amazonaws.com' } }] } },
  ])
  expect(JSON.stringify(await admitted('other'))).not.toMatch(/aws/i)
}

/** Checks a token as STS does, with nothing but what `read` finds at the addresses that the token leads to. */
export async function verifiedClaims(token: string, read: (url: string) => Promise<string>) {
  const [header = '', payload = '', signature = ''] = token.trim().split('.')
  const [{ kid }, claims] = [header, payload].map((part) =>
    JSON.parse(Buffer.from(part, 'base64url').toString()),
  )
  const configuration = JSON.parse(await read(`${claims.iss}/.well-known/openid-configuration`))
  const { keys }: { keys: JsonWebKey[] } = JSON.parse(await read(configuration.jwks_uri))
  const key = createPublicKey({
    format: 'jwk',
    key: defined(
      keys.find((one) => one.kid === kid),
      `key ${kid}`,
    ),
  })
  expect(configuration.issuer).toBe(claims.iss)
  expect(
    verify('sha256', Buffer.from(`${header}.${payload}`), key, Buffer.from(signature, 'base64url')),
  ).toBe(true)
  return claims
}
