import { copyFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { parseAllDocuments } from 'yaml'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { scratch } from '../../assets/scratch.ts'
import { call, ensure, type Target, targetIn, targetOf } from '../../e2e/support/client.ts'
import { askJson, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { assets, mustKubectl } from '../../e2e/support/kubectl.ts'
import { applicationAddress, deployApplication } from '../../e2e/support/lived-in-application.ts'
import { base, clusterName, homeFolder, project } from '../../e2e/support/place.ts'
import { loadProbeWhileRestoring, worksAfterRestore } from '../../e2e/support/restored.ts'
import { mustBeWell, readState, sharedCluster, writeState } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { accessKey, type S3Server, startMinio } from './servers.ts'

const url = 's3://backups/offsite'
const secrets = '/api/v1/namespaces/default/secrets'
const keyFile = join(base, 'backup.key')

let server: S3Server
let backup: Backup
let token: string
let revoked: Target

function giveKey(): void {
  vi.stubEnv('HOLDFAST_BACKUPS_ACCESS_KEY_ID', accessKey.accessKeyId)
  vi.stubEnv('HOLDFAST_BACKUPS_SECRET_ACCESS_KEY', accessKey.secretAccessKey)
}

async function declare(backups: object): Promise<void> {
  const documents = parseAllDocuments(await mustRun(['get', 'cluster', clusterName, '-o', 'yaml']))
  documents[0].setIn(['spec', 'backups'], backups)
  const file = join(base, 'cluster.yaml')
  writeFileSync(file, documents.join(''))
  await mustRun(['replace', '-f', file])
}

beforeAll(async () => {
  server = await startMinio()
  await sharedCluster()
  await ensure(targetOf(clusterName), secrets, { metadata: { name: 'treasure' }, stringData: { is: 'gold' } })
  token = (await mustKubectl(['create', 'token', 'default'])).trim()
  revoked = targetIn(await mustRun(['export', 'kubeconfig', clusterName, '--print']))
  writeFileSync(keyFile, await mustRun(['export', 'backup-key']))
})
afterAll(async () => {
  vi.unstubAllEnvs()
  await server?.stop()
})

test('a running cluster gets a bucket as its destination, and needs its key only once', async () => {
  await declare({ interval: '5m', destination: url, endpoint: server.endpoint })
  const update = ['update', 'cluster', clusterName, '--yes']
  expect(await holdfast(update)).toMatchObject({ code: 2, err: expect.stringContaining('HOLDFAST_BACKUPS_') })

  giveKey()
  const said = await holdfast(update)
  vi.unstubAllEnvs()

  expect(said.code, said.err).toBe(0)
  expect(said.out + said.err).not.toContain(accessKey.secretAccessKey)
  await mustBeWell(clusterName, '20s')
  ;[backup] = await askJson<Backup[]>(['backup', 'create', clusterName])
  expect(await askJson(['backup', 'list', clusterName])).toContainEqual({ ...backup, copiedTo: url })
})

test('the commands of docs/backups.md open a backup without Holdfast', async () => {
  const page = readFileSync(join(project, 'docs/backups.md'), 'utf8')
  const [, commands = ''] = /^## Without Holdfast\n.*?^```sh\n(.*?)^```/ms.exec(page) ?? []
  const script = commands.replace(
    /^id=.*$/m,
    `id=${join(homeFolder, 'backups', clusterName, backup.uuid, backup.id)}`,
  )
  const PATH = `${(await assets()).binDir}:${process.env.PATH}`

  const cwd = await scratch()
  copyFileSync(keyFile, join(cwd, 'backup.key'))

  await execa('bash', ['-ec', script], { cwd, env: { PATH } })

  expect(
    readFileSync(join(cwd, 'etcd-data/member/snap/db')).includes('/registry/secrets/default/treasure'),
  ).toBe(true)
  const { resources } = JSON.parse(readFileSync(join(cwd, 'encryption.json'), 'utf8'))
  expect(resources[0].providers[0].secretbox.keys).toMatchObject(
    backup.secretsKeys?.map((name) => ({ name })) ?? [],
  )
})

test('the host is lost: the bucket brings back an older backup, but not what was revoked since', {
  timeout: 900_000,
}, async () => {
  await mustRun(['certs', 'revoke-kubeconfigs', clusterName])
  await mustRun(['delete', 'cluster', clusterName, '--yes', '--delete-data'])
  for (const name of readdirSync(homeFolder)) rmSync(join(homeFolder, name), { recursive: true })
  const words = [
    'restore',
    url,
    '--endpoint',
    server.endpoint,
    '--name',
    clusterName,
    '--backup',
    backup.id,
    '--yes',
  ]
  giveKey()
  expect(await holdfast(words)).toMatchObject({ code: 2, err: expect.stringContaining('--key') })

  await Promise.all([mustRun([...words, '--key', keyFile], 700_000), loadProbeWhileRestoring()])

  const target = targetOf(clusterName)
  expect((await call(target, 'GET', `${secrets}/treasure`)).body).toContain(
    Buffer.from('gold').toString('base64'),
  )
  expect((await call(revoked, 'GET', `${secrets}/treasure`)).status).toBe(403)
  // The address, the CA and the service account signing key are unchanged.
  expect((await call({ server: revoked.server, ca: revoked.ca, token }, 'GET', '/api')).status).toBe(200)
  await eventually('the lost data fails `validate`', 180_000, async () =>
    expect((await holdfast(['validate', 'cluster', clusterName, '--quick'])).out).toMatch(
      /lost its data +NO .*shop\/files-shop-0/,
    ),
  )
  await mustKubectl(['annotate', 'persistentvolumes', '--all', 'holdfast.dev/data-lost-'])
  await mustBeWell()
  const events = await call(target, 'GET', '/api/v1/namespaces/shop/events?fieldSelector=reason%3DDataLost')
  expect(events.body).toContain('files-shop-1')
  expect(await applicationAddress(target)).toBe(readState().stored?.address)
  writeState({ ...readState(), stored: await deployApplication(target) })
  await worksAfterRestore()
})

test('without the destination, `validate` fails and `backup now` keeps no copy, but a restore can be planned', async () => {
  const [newest] = await askJson<Backup[]>(['backup', 'list', clusterName])
  await server.stop()

  const [validated, taken] = [
    await holdfast(['validate', 'cluster', clusterName, '--quick']),
    await holdfast(['backup', 'create', clusterName]),
  ]

  expect(validated.code).not.toBe(0)
  expect(validated.out).toContain(url)
  expect(taken).toMatchObject({ code: 1, err: expect.stringContaining(url) })
  expect(
    (await askJson<Backup[]>(['backup', 'list', clusterName])).filter(({ manual }) => manual),
  ).toHaveLength(2)
  await mustRun(['etcd', 'restore', newest.id, '--name', clusterName])
})
