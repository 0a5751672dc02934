import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { resolveHome } from '../../../src/base/system/home.ts'
import { scratch } from '../../assets/scratch.ts'
import { type Bed, startBed } from '../../aws-emulator/bed.ts'
import { awsCliPrograms } from '../../aws-emulator/installed.ts'
import { addKopsCluster, type Services } from '../../aws-emulator/services.ts'
import { type AwsCluster, clusterOn, expectIdleMasters, ids } from '../../e2e/support/aws-cluster.ts'
import { call, ensure, get, remove } from '../../e2e/support/client.ts'
import { project } from '../../e2e/support/place.ts'
import { eventually } from '../../e2e/support/wait.ts'

const page = ['aws', 'reference/aws-service-accounts']
  .map((one) => readFileSync(join(project, `docs/${one}.md`), 'utf8'))
  .join('')
const name = 'k8s.example.com'
const place = { bucket: 'holdfast-123456789012', prefix: '' }
const days = 90

let bed: Bed
let cluster: AwsCluster
let kops: Services
let kopsBefore: Record<string, string>

/** The page's shell commands below a heading. */
function commandsOf(heading: string): string {
  const section = page.split(/^## /m).find((text) => text.startsWith(`${heading}\n`)) ?? ''
  const commands = [...section.matchAll(/^```sh\n(.*?)^```/gms)].map(([, text]) => text).join('')
  expect(commands, heading).not.toBe('')
  return commands
}

async function paste(heading: string, env: Record<string, string> = {}): Promise<void> {
  const [file, ...words] = bed.outside
  const own = {
    PATH: [project, awsCliPrograms(), process.env.PATH].join(':'),
    HOLDFAST_HOME: cluster.computer,
    HOLDFAST_CACHE: resolveHome().cache,
    KUBECONFIG: join(cluster.computer, 'config'),
  }
  const options = {
    cwd: cluster.computer,
    env: { ...bed.env, ...own, ...env },
    all: true,
    reject: false,
  } as const
  // The working directory is the home, where a copy of the key is refused.
  const commands = commandsOf(heading).replace('backup.key', join(await scratch(), '$&'))
  const { all, exitCode } = await execa(file, [...words, 'bash', '-ec', commands], options)
  console.log(all)
  expect(exitCode).toBe(0)
}

beforeAll(async () => {
  bed = await startBed({ isBare: true })
  cluster = clusterOn(bed, name, `s3://${place.bucket}`)
  kops = await addKopsCluster(bed, name)
  kopsBefore = await kops.describe()
})
afterEach((context) => cluster.afterTest(context))
afterAll(async () => {
  await cluster?.close()
})

test('the commands of docs/aws.md give three Ready masters, next to a kops cluster and old backups', {
  timeout: 1_200_000,
}, async () => {
  await paste('Prepare the account', { AWS_ENDPOINT_URL: bed.moto.endpoint })
  await bed.addBackups(place, name, days)

  await paste('Create a cluster', { AWS_DEFAULT_REGION: bed.region })

  await cluster.connect()
  expect(await cluster.readyNodes()).toEqual(ids(bed.machines()))
  expect(cluster.masters()).toHaveLength(3)
})

test('masters remove old backups, and stay within their bounds for calls and memory', async () => {
  const removals = () =>
    bed.front.calls.filter(({ caller, action }) => caller !== 'operator' && action.startsWith('DELETE '))

  await eventually('a master removes backups', 240_000, async () =>
    expect(removals().length).toBeGreaterThan(0),
  )

  await expectIdleMasters(bed, cluster)
})

test('`etcd restore` goes back to a backup', async () => {
  const path = '/api/v1/namespaces/default/configmaps'
  await ensure(cluster.client(), path, { metadata: { name: 'before' } })
  const [id = ''] = /main-\d{8}t\d{6}z/.exec(await cluster.holdfast('backup', 'create', '--name', name)) ?? []
  await remove(cluster.client(), `${path}/before`)
  await ensure(cluster.client(), path, { metadata: { name: 'after' } })

  await cluster.holdfast('etcd', 'restore', id, '--name', name, '--yes')

  await get(cluster.client(), `${path}/before`)
  expect((await call(cluster.client(), 'GET', `${path}/after`)).status).toBe(404)
})

test('the commands of docs/reference/aws-service-accounts.md prepare a discovery store', async () => {
  await paste('Create the bucket', { AWS_ENDPOINT_URL: bed.moto.endpoint })

  await cluster.holdfast(
    'create',
    'cluster',
    'roles.example.com',
    '--zones',
    bed.zones[0] ?? '',
    '--discovery-store',
    `s3://${place.bucket}-keys`,
  )

  expect(await cluster.holdfast('update', 'cluster', 'roles.example.com')).toContain(
    'public keys at https://',
  )
  await cluster.holdfast('delete', 'cluster', 'roles.example.com', '--yes')
})

test('`delete cluster` leaves the kops cluster as it was', async () => {
  await cluster.holdfast('delete', 'cluster', name, '--yes')

  await eventually('no machine is left', 30_000, async () => expect(bed.machines()).toEqual([]))
  expect(Object.values(kopsBefore)).not.toContain('')
  expect(await kops.describe()).toEqual(kopsBefore)
  expect((await bed.moto.facts()).volumes.filter(({ tags }) => tags['holdfast/etcd'])).toEqual([])
})
