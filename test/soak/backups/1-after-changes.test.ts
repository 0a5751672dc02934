import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, expect, test } from 'vitest'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { openStore } from '../../../src/state/store/open.ts'
import { call, ensure, get, type Target, targetIn, targetOf } from '../../e2e/support/client.ts'
import { votersOf } from '../../e2e/support/expectations.ts'
import { askJson, followHoldfast, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { loseQuorum } from '../../e2e/support/lost-quorum.ts'
import { inside, machinesOf } from '../../e2e/support/machines.ts'
import { base, clusterName, home, homeFolder } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'

const secrets = '/api/v1/namespaces/default/secrets'
const savedKey = join(base, 'saved.key')
const limitMs = 400_000

let revoked: Target
let target: Target
let backup: Backup
let undo: string[]

const write = (client: Target, name: string) =>
  eventually(name, 60_000, () => ensure(client, secrets, { metadata: { name }, stringData: { is: name } }))
const statusOf = async (client: Target, name: string) =>
  (await call(client, 'GET', `${secrets}/${name}`)).status

beforeAll(async () => {
  await sharedCluster()
  revoked = targetIn(await mustRun(['export', 'kubeconfig', clusterName, '--print']))
  await write(revoked, 'before')
  ;[backup] = await askJson<Backup[]>(['backup', 'create', clusterName])
  await mustRun(['certs', 'revoke-kubeconfigs', clusterName])
  await mustRun(['export', 'kubeconfig', clusterName])
  await mustRun(['certs', 'rotate-secrets-key', clusterName, '--yes'], limitMs)
  target = targetOf(clusterName)
  await write(target, 'after')
  await mustRun(['export', 'backup-key', clusterName, '--file', savedKey])
  rmSync(join(homeFolder, 'backup.key'))
})

test('a backup from before a new encryption key is refused without the backup key', async () => {
  const restore = ['etcd', 'restore', backup.id, '--name', clusterName]

  for (const words of [restore, [...restore, '--yes']])
    expect(await holdfast(words)).toMatchObject({ code: 2, err: expect.stringContaining('--key') })

  expect(await statusOf(target, 'after')).toBe(200)
})

test('a restore onto full volumes is refused before anything changes', async () => {
  const restore = ['etcd', 'restore', backup.id, '--name', clusterName, '--key', savedKey]
  const volume = '/var/lib/holdfast/volumes/main'
  const masters = await machinesOf('master')
  const store = await openStore(home().storeUrl)
  // Masters may take an automatic backup at any time. That of a restore is a manual one.
  const manualBackups = async () =>
    (await askJson<Backup[]>(['backup', 'list', clusterName])).flatMap(({ id, manual }) => (manual ? id : []))
  const secretsKeys = async () => (await store.get(keys.secretsKeys(clusterName)))?.value
  const before = [await manualBackups(), await secretsKeys()]
  // 100 MB are too few for any restore, and enough for another segment of the running member's log.
  const fill = `fallocate -l $(( $(stat -f -c '%a * %S' ${volume}) - 100000000 )) ${volume}/filler`

  try {
    for (const master of masters) await inside(master, fill)
    for (const words of [restore, [...restore, '--yes']])
      expect(await holdfast(words)).toMatchObject({
        code: 1,
        err: expect.stringMatching(/needs \d+ MB more/),
      })
  } finally {
    await Promise.all(masters.map((master) => inside(master, `rm -f ${volume}/filler`)))
  }

  expect(await store.get(keys.undo(clusterName))).toBeUndefined()
  expect(await store.get(keys.rebuilt(clusterName))).toBeUndefined()
  expect([await manualBackups(), await secretsKeys()]).toEqual(before)
  expect(await statusOf(target, 'after')).toBe(200)
})

test('with the key, Secrets are readable, what was revoked stays revoked, and watches must list again', async () => {
  const { metadata } = await get<{ metadata: { resourceVersion: string } }>(target, secrets)
  const watch = `${secrets}?watch=1&resourceVersion=${metadata.resourceVersion}`
  let isOpen = true
  void call(target, 'GET', watch, undefined, 2 * limitMs)
    .catch(() => {})
    .then(() => {
      isOpen = false
    })
  await sleep(1_000)
  expect(isOpen).toBe(true)

  const out = await mustRun(
    ['etcd', 'restore', backup.id, '--name', clusterName, '--key', savedKey, '--yes'],
    limitMs,
  )

  undo = /To undo it: \S+ (.*)/.exec(out)?.[1]?.split(' ') ?? []
  expect([await statusOf(target, 'before'), await statusOf(target, 'after')]).toEqual([200, 404])
  expect(await statusOf(revoked, 'before')).toBe(403)
  expect(isOpen).toBe(false)
  expect((await call(target, 'GET', `${watch}&timeoutSeconds=3`)).body).toContain('"code":410')
})

test('the command that it printed undoes the restore without a key, and `recover` finishes it after a kill', async () => {
  const running = followHoldfast(undo)
  running.onLine((line) => line.includes('Wait for the API') && running.child.kill('SIGKILL'))
  expect((await running.done).code).toBeNull()
  await eventually('the API answers', 120_000, () => get(target, secrets))

  await mustRun(['recover', clusterName, '--yes'], limitMs)

  expect((await holdfast(['recover', clusterName, '--yes'])).code).toBe(2)
  expect([await statusOf(target, 'after'), await statusOf(revoked, 'after')]).toEqual([200, 403])
})

test('`recover` from a backup adopts its encryption key too', async () => {
  await mustRun(['certs', 'rotate-secrets-key', clusterName, '--yes'], limitMs)
  await loseQuorum(target)
  const recover = ['recover', clusterName, '--from', backup.id, '--yes']

  expect(await holdfast(recover, limitMs)).toMatchObject({ code: 2, err: expect.stringContaining('--key') })
  await mustRun([...recover, '--key', savedKey], limitMs)

  expect([await statusOf(target, 'before'), await statusOf(revoked, 'before')]).toEqual([200, 403])
  await votersOf('main')
  await mustBeWell()
})
