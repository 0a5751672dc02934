import { createHash, Decipheriv, Hash, randomBytes } from 'node:crypto'
import { copyFileSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { HoldfastError } from '../../src/base/errors.ts'
import {
  type ControlPlane,
  copyOfBackup,
  type DataCopy,
  type DataSurvey,
} from '../../src/control-plane/control-plane.ts'
import { decideRecovery } from '../../src/core/quorum/recovery.ts'
import { readAdministrators, revokeAdministrators } from '../../src/kube/api/administrators.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import type { Operation } from '../../src/operations/operation.ts'
import { openCluster } from '../../src/operations/operation.ts'
import { refuseIfNeedless } from '../../src/operations/recovery/plan.ts'
import { recoverCluster } from '../../src/operations/recovery/recover.ts'
import { planRollback, rollBack } from '../../src/operations/recovery/roll-back.ts'
import { readUnfinished } from '../../src/operations/recovery/unfinished.ts'
import type { Backup } from '../../src/state/backups/backup.ts'
import { keys } from '../../src/state/store/keys.ts'
import { rebuiltFormat, undoFormat } from '../../src/state/store/marks.ts'
import { snapshotWith } from '../state/backups/snapshot.ts'
import { take } from '../state/backups/take.ts'
import { declare, givePki, testOperation } from './support.ts'

let bed: ReturnType<typeof testOperation>
let operation: Operation
let backup: Backup
/** The masters' data, and the generation that the state store knows. */
let etcd: { quorum: boolean; recorded: number; copies: DataCopy[] }
let room: { isFull: boolean; canPreviewSpace: boolean }
let prefix: string
let taken: string[]
/** What each attempt was to bootstrap. */
let attempts: string[]
/** The snapshot that the last attempt got. */
let received: Buffer
let downloads: number

const copy = (generation: number, kind: DataCopy['kind'] = 'member'): DataCopy => ({
  kind,
  where: 'm-a',
  generation,
  attempt: 1,
  term: 3,
  index: 900,
})

/** Every rebuild fails. The tests then say how far it got. */
function survey(): DataSurvey {
  const left = {
    etcd: 'main',
    genesis: { uuid: backup.uuid, generation: etcd.recorded, phase: 'formed' },
    voters: 3,
    answering: etcd.quorum ? 3 : 0,
    quorum: etcd.quorum,
    copies: [...etcd.copies, copyOfBackup(backup)],
  } as const
  return {
    cluster: 'try',
    masters: [],
    readers: async () => [{ id: 'm-a', prefix, quotaBytes: 2 ** 30 }],
    etcds: [{ ...left, decision: decideRecovery(left) }],
    unreachableVoters: [],
    isPlaceholder: false,
    canPreviewSpace: room.canPreviewSpace,
    async checkSpace() {
      if (room.isFull) throw new HoldfastError('member-not-rebuilt', 'no room')
    },
    async rebuild([{ decision }], { withSnapshot }) {
      if (decision.from.backup)
        received = await withSnapshot(decision.from.backup, async (file) => readFileSync(file))
      attempts.push(`${decision.do} ${decision.generation ?? decision.from.generation}`)
      throw new Error('interrupted')
    },
    resume: async () => {},
  }
}

beforeEach(async () => {
  bed = testOperation()
  etcd = { quorum: true, recorded: 1, copies: [copy(1)] }
  room = { isFull: false, canPreviewSpace: true }
  prefix = '/registry'
  taken = []
  attempts = []
  downloads = 0
  await createCluster(bed.operation, declare())
  await givePki(bed.operation)
  backup = await take(bed.operation, new Date(), snapshotWith())
  const controlPlane: Partial<ControlPlane> = {
    etcdNames: ['main'],
    administrator: () => Promise.reject(new Error('no API is real here')),
    snapshotKeys: async () => [],
    surveyData: async () => survey(),
    backUp: async () => ({ ...backup, id: `taken-${taken.push('main')}` }),
  }
  const local = await bed.operation.controlPlaneProvider('local')
  const store = await local.backups('try')
  const withSnapshot: typeof store.withSnapshot = (one, use) =>
    store.withSnapshot(one, (stored) => {
      const file = join(bed.operation.home.dir, `download-${downloads++}.db`)
      copyFileSync(stored, file)
      return use(file).finally(() => rmSync(file))
    })
  const provider = {
    ...local,
    open: async () => controlPlane,
    backups: async () => ({ ...store, withSnapshot }),
  }
  operation = { ...bed.operation, controlPlaneProvider: async () => provider }
})
afterEach(() => bed.remove())

const restore = () => rollBack(operation, 'try', backup.id)
const recover = () => recoverCluster(operation, 'try', { from: undefined, show: () => {} })
const interrupt = (command: () => Promise<unknown>) => expect(command()).rejects.toThrow('interrupted')

async function marks() {
  const undo = await operation.store.get(keys.undo('try'))
  const rebuilt = await operation.store.get(keys.rebuilt('try'))
  return {
    undo: undo && undoFormat.parse(undo.value, 'undo'),
    rebuilt: rebuilt && rebuiltFormat.parse(rebuilt.value, 'rebuilt'),
  }
}

test.each([
  ['member-not-rebuilt', () => Object.assign(room, { isFull: true })],
  ['backup-incompatible', () => (prefix = '/other')],
])(
  'a restore, its plan and a recovery from a backup are refused before any change: %s',
  async (code, cause) => {
    const refusal = { code }
    cause()

    await expect(
      planRollback(operation, await openCluster(operation, 'try'), backup.id),
    ).rejects.toMatchObject(refusal)
    await expect(restore()).rejects.toMatchObject(refusal)
    etcd = { quorum: false, recorded: 1, copies: [] }
    await expect(recover()).rejects.toMatchObject(refusal)

    expect(taken).toEqual([])
    expect(await marks()).toEqual({})
  },
)

const leftovers = () => readdirSync(operation.home.dir).filter((name) => name.endsWith('.db'))

test('a restore and a recovery download their snapshot once, and leave no copy', async () => {
  await interrupt(restore)
  expect([downloads, leftovers()]).toEqual([1, []])

  etcd = { quorum: false, recorded: 1, copies: [] }
  await interrupt(recover)
  expect([downloads, leftovers()]).toEqual([2, []])
})

test('a restore hashes and decrypts its snapshot once', async () => {
  const snapshot = snapshotWith({ 'configmaps/a/large': randomBytes(4 * 2 ** 20) })
  backup = await take(bed.operation, new Date(Date.now() + 2000), snapshot)
  const spies = [Hash, Decipheriv].map(({ prototype }) => vi.spyOn(prototype, 'update'))
  onTestFinished(() => void vi.restoreAllMocks())

  await interrupt(restore)

  const bytes = spies.map(({ mock }) => mock.calls.reduce((sum, [data]) => sum + Buffer.byteLength(data), 0))
  expect(bytes.map((count) => Math.round(count / snapshot.length))).toEqual([1, 1])
  expect(received.equals(snapshot)).toBe(true)
})

test('a snapshot admits no revoked kubeconfig by the time the masters get it', async () => {
  const withHash = (database: Buffer, of = database) =>
    Buffer.concat([database, createHash('sha256').update(of).digest()])
  const former = `holdfast:administrators:${'0'.repeat(16)}`
  const binding = (group: string) =>
    snapshotWith({
      'configmaps/a/notes': `${former} ${'x'.repeat(3 * 2 ** 20)}`,
      'clusterrolebindings/holdfast:administrators': `Group ${group}`,
    })
  const api = { tryGet: async () => undefined, patch: async () => {} }
  await revokeAdministrators({ api, store: operation.store, cluster: 'try' } as never)
  const { group } = await readAdministrators(operation.store, 'try')
  const restoring = async (snapshot: Buffer, afterMs: number) => {
    backup = await take(bed.operation, new Date(Date.now() + afterMs), snapshot)
    await interrupt(restore)
    return received
  }

  expect((await restoring(withHash(binding(former)), 2000)).equals(withHash(binding(group)))).toBe(true)
  // etcdutl must still notice a damaged snapshot.
  const damaged = withHash(binding(former), Buffer.from('other'))
  expect((await restoring(damaged, 4000)).equals(damaged)).toBe(true)
  expect(leftovers()).toEqual([])
})

test('a check for room that needs the lock is left out of the plan', async () => {
  room = { isFull: true, canPreviewSpace: false }

  await planRollback(operation, await openCluster(operation, 'try'), backup.id)

  await expect(restore()).rejects.toMatchObject({ code: 'member-not-rebuilt' })
  expect(taken).toEqual([])
})

test.each([
  ['nothing was exchanged', { quorum: true, recorded: 1, copies: [copy(1)] }, 'taken-2'],
  [
    'nothing was exchanged, and the quorum is lost',
    { quorum: false, recorded: 1, copies: [copy(1)] },
    undefined,
  ],
  ['the data is in place', { quorum: true, recorded: 2, copies: [copy(2)] }, 'taken-1'],
  ['only a volume has the new generation', { quorum: false, recorded: 1, copies: [copy(2)] }, 'taken-1'],
  ['that volume may be missing', { quorum: false, recorded: 1, copies: [copy(1, 'set-aside')] }, 'taken-1'],
])('the backup that undoes a second attempt if %s', async (_, found, before) => {
  await interrupt(restore)
  etcd = found

  await interrupt(restore)

  expect((await marks()).undo?.before).toBe(before)
})

test('an attempt that fails early does not hide an earlier one that exchanged the data', async () => {
  await interrupt(restore)
  etcd = { quorum: true, recorded: 2, copies: [copy(2)] }

  await interrupt(restore)
  await refuseIfNeedless(operation, survey())
  await interrupt(restore)

  expect((await marks()).undo?.before).toBe('taken-1')
})

test('`recover` has nothing to finish after a restore that exchanged nothing', async () => {
  await interrupt(restore)

  await expect(refuseIfNeedless(operation, survey())).rejects.toMatchObject({ code: 'quorum-exists' })
  await expect(recover()).rejects.toMatchObject({ code: 'quorum-exists' })

  expect(await marks()).toEqual({})
})

test('a recovery that founds the generation of a failed restore does not pass for that restore', async () => {
  await interrupt(restore)
  etcd.quorum = false

  await interrupt(recover)

  expect(await marks()).toMatchObject({ undo: undefined, rebuilt: { isCurrent: true } })
})

test('marks of earlier releases name no generation, so they count', async () => {
  await operation.store.put(keys.undo('try'), JSON.stringify({ backup: backup.id, before: 'old' }))
  await operation.store.put(keys.rebuilt('try'), JSON.stringify({ isCurrent: false, sizeBytes: 4 }))

  await interrupt(restore)

  await refuseIfNeedless(operation, survey())
  expect((await marks()).undo?.before).toBe('old')
})

test('a member whose database cannot be read may have the data of an interrupted restore', async () => {
  const attempt = { isCurrent: false, sizeBytes: 0, generations: { main: 2 } }
  await operation.store.put(keys.rebuilt('try'), rebuiltFormat.write(attempt))
  etcd = { quorum: false, recorded: 1, copies: [{ ...copy(1), unreadable: 'invalid database' }] }

  expect(await readUnfinished(operation, survey())).toMatchObject(attempt)
})

test('a generation is not used again while the only master that has it is down', async () => {
  etcd = { quorum: false, recorded: 1, copies: [copy(1)] }

  for (const command of [recover, recover, restore, recover]) await interrupt(command)

  expect(attempts).toEqual(['rebuild 2', 'rebuild 3', 'rebuild 4', 'rebuild 5'])
})

test('a generation is only finished if no master that is down can have a later one', async () => {
  const [old, activated] = [[copy(1)], [copy(2)]].map((copies) => ({ quorum: false, recorded: 1, copies }))

  for (etcd of [old, activated, old, activated]) await interrupt(recover)

  expect(attempts).toEqual(['rebuild 2', 'finish 2', 'rebuild 3', 'rebuild 4'])
})
