import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { execa } from 'execa'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { sh } from '../../e2e/support/administrator.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { allowOnBridge } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { blocksOf } from '../manual/blocks.ts'
import { accessKey, type S3Server, startMinio } from './servers.ts'

const bed = hostBed('a')
const url = 's3://backups/hosts'
const withKey = {
  HOLDFAST_BACKUPS_ACCESS_KEY_ID: accessKey.accessKeyId,
  HOLDFAST_BACKUPS_SECRET_ACCESS_KEY: accessKey.secretAccessKey,
}
let server: S3Server

const openServer = () => allowOnBridge(bed.home, Number(new URL(server.endpoint).port))
const kubectl = (...words: string[]) => bed.run(['kubectl', '--name', 'farm', ...words])
const backups = async (): Promise<Backup[]> =>
  JSON.parse(await bed.run(['backup', 'list', 'farm', '-o', 'json']))

beforeAll(async () => {
  server = await startMinio(bed.address(1))
  await openServer()
})
afterAll(() => server?.stop())

test("a host's agent copies its own backups to a bucket, and its key is in no process's arguments", async () => {
  const { name, ssh } = bed.host('a')
  const spec = {
    hosts: [{ name, role: 'master', ...ssh }],
    backups: { destination: url, endpoint: server.endpoint },
  }
  const file = await bed.declare(spec)
  await bed.run(['create', '-f', file, '--accept-new-host-keys'])

  bed.env = withKey
  await bed.run(['update', 'cluster', 'farm', '--yes'])
  bed.env = {}

  await eventually(
    'an automatic backup has a copy',
    240_000,
    async () =>
      expect(await backups()).toContainEqual(expect.objectContaining({ manual: false, copiedTo: url })),
    3_000,
  )
  expect(await sh(bed.host('a'), 'cat /proc/[0-9]*/cmdline; journalctl --no-pager')).not.toContain(
    accessKey.secretAccessKey,
  )
})

test('the command of docs/backups.md finds the key for Secrets in a backup', async () => {
  const [{ id, uuid }] = JSON.parse(await bed.run(['backup', 'create', 'farm', '-o', 'json']))
  const cwd = await bed.newFolder()
  await writeFile(join(cwd, 'backup.key'), await bed.run(['export', 'backup-key']))
  const state = join(bed.computer, 'backups/farm', uuid, `${id}.state.age`)
  await execa('age', ['--decrypt', '--identity=backup.key', '--output=state.json', state], { cwd })
  const { commands } = blocksOf('backups').findLast(({ heading }) => heading === 'Without Holdfast')

  const { stdout } = await execa('sh', ['-ec', `${commands}\ncat encryption.json`], { cwd })

  expect(JSON.parse(stdout)).toEqual(
    JSON.parse(await sh(bed.host('a'), 'cat /etc/kubernetes/apiserver/encryption.json')),
  )
})

test('the host and the computer are lost: the bucket and the key bring the cluster back', async () => {
  await kubectl('create', 'secret', 'generic', 'treasure', '--from-literal=is=gold')
  await bed.run(['backup', 'create', 'farm'])
  const key = join(await bed.newFolder(), 'backup.key')
  await writeFile(key, await bed.run(['export', 'backup-key']))
  const withoutLogin = ['restore', url, `--endpoint=${server.endpoint}`, '--name=farm', `--key=${key}`]
  const restore = [...withoutLogin, '--accept-new-host-keys']
  bed.env = withKey
  // As long as the host runs, a rehearsal on another computer must leave it alone.
  bed.computer = await bed.newFolder()
  expect(await bed.start([...withoutLogin, '--yes'])).toMatchObject({
    code: 2,
    said: expect.stringContaining('--accept-new-host-keys'),
  })
  for (const words of [restore, [...restore, '--yes']])
    expect(await bed.start(words)).toMatchObject({
      code: 4,
      said: expect.stringContaining('still have a control plane: host-a'),
    })
  expect(JSON.parse(await bed.run(['get', 'clusters', '-o', 'json']))).toEqual([])
  await bed.replaceHosts('a')
  await openServer()
  bed.computer = await bed.newFolder()
  const unused = bed.address(99)
  expect(await bed.start([...restore, `--host=host-a=${unused}`, '--yes'])).toMatchObject({
    code: 2,
    said: expect.stringContaining(unused),
  })
  expect(await bed.run(restore)).toMatch(new RegExp(`host-a +${bed.host('a').ssh.address} +is rebuilt`))

  await bed.run([...restore, '--yes'])
  bed.env = {}

  expect(await kubectl('get', 'secret', 'treasure', '-o', 'jsonpath={.data.is}')).toBe(btoa('gold'))
  const [{ id }] = JSON.parse(await bed.run(['backup', 'create', 'farm', '-o', 'json']))
  expect(await backups()).toContainEqual(expect.objectContaining({ id, copiedTo: url }))
})
