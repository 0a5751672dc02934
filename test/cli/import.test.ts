import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { awsClient } from '../../src/base/aws/client.ts'
import { startMoto, whyNoMoto } from '../aws-emulator/moto.ts'
import { type TestCli, testCli } from './support.ts'

const name = 'mill.k8s.local'
const kops = (kind: string, own: string, spec: object) =>
  JSON.stringify({ apiVersion: 'kops.k8s.io/v1alpha2', kind, metadata: { name: own }, spec })
const subnets = [{ name: 'one', zone: 'eu-west-1a', type: 'Public' }]
const files = {
  [`${name}/config`]: kops('Cluster', name, {
    subnets,
    hooks: [{ name: 'x' }],
    certManager: { enabled: true },
  }),
  [`${name}/instancegroup/control`]: kops('InstanceGroup', 'control', { role: 'Master', subnets: ['one'] }),
  [`${name}/instancegroup/nodes`]: kops('InstanceGroup', 'nodes', { role: 'Node', subnets: ['one'] }),
  [`${name}/pki/private/ca/keyset.yaml`]: 'not: [read',
}

let cli: TestCli
let state: string
beforeEach(() => {
  cli = testCli()
  state = `file://${cli.cwd}/kops`
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(cli.cwd, 'kops', path)), { recursive: true })
    writeFileSync(join(cli.cwd, 'kops', path), text)
  }
})
afterEach(() => {
  cli.remove()
  vi.unstubAllEnvs()
})

const run = (line: string, env = {}) => cli.run(line.split(' '), { env })
const groupsIn = (json: string) => JSON.parse(json)[0].groups.map(({ metadata }) => metadata.name)

test('a cluster is declared in a store of its own, and that of kops stays as it is', async () => {
  const ofKops = () => cli.snapshot().filter((line) => line.startsWith('kops'))
  const before = ofKops()
  const env = { KOPS_STATE_STORE: state, KOPS_CLUSTER_NAME: name }

  const [refused, imported] = [await run('import kops', env), await run('import kops --ignore hooks', env)]

  expect(refused).toMatchObject({ code: 2, err: expect.stringContaining('--ignore hooks') })
  expect(imported).toMatchObject({ code: 0, out: expect.stringContaining('certManager') })
  expect(groupsIn((await run('get clusters -o json')).out)).toEqual(['control', 'nodes'])
  expect(ofKops()).toEqual(before)
})

test('`replace -f` reads the same files, and shows what it drops', async () => {
  await run(`import kops ${name} --state ${state} --ignore hooks`)
  writeFileSync(join(cli.cwd, 'more.yaml'), kops('InstanceGroup', 'more', { role: 'Node', subnets: ['one'] }))

  const replaced = await run(`replace -f kops/${name}/config -f more.yaml --ignore hooks`)

  expect(replaced).toMatchObject({ code: 0, out: expect.stringContaining('certManager') })
  expect(groupsIn((await run('get clusters -o json')).out)).toEqual(['control', 'more', 'nodes'])
})

test.each([
  'other --state STATE',
  `../kops/${name} --state STATE`,
  name,
  `${name} --state gs://x`,
  `${name} --state STATE --to STATE/`,
])('`import kops %s` changes nothing', async (words) => {
  const before = cli.snapshot()

  expect((await run(`import kops ${words.replaceAll('STATE', state)} --ignore hooks`)).code).toBe(2)

  expect(cli.snapshot()).toEqual(before)
})

test.skipIf(whyNoMoto())('a state store in S3 is read', async () => {
  const moto = await startMoto()
  const key = { accessKeyId: 'test', secretAccessKey: 'test' }
  const env = {
    AWS_ENDPOINT_URL: moto.endpoint,
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_ACCESS_KEY_ID: 'test',
    AWS_SECRET_ACCESS_KEY: 'test',
  }
  for (const [variable, value] of Object.entries(env)) vi.stubEnv(variable, value)
  try {
    const s3 = awsClient({
      region: 'us-east-1',
      endpoint: moto.endpoint,
      credentials: async () => key,
      timeoutMs: 60_000,
    })
    await s3({ service: 's3', method: 'PUT', path: '/of-kops' })
    for (const [path, body] of Object.entries(files))
      await s3({ service: 's3', method: 'PUT', path: `/of-kops/prod/${path}`, body })

    const found = await run(`import kops ${name} --state s3://of-kops/prod --ignore hooks --dry-run -o json`)
    const missing = await run(`import kops ${name} --state s3://no-such-bucket --dry-run`)

    expect(groupsIn(found.out)).toEqual(['control', 'nodes'])
    expect(missing.code).toBe(2)
  } finally {
    await moto.stop()
  }
})
