import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { backupNow } from '../../src/operations/backups/backups.ts'
import { backupsOf } from '../../src/operations/backups/store.ts'
import * as apply from '../../src/operations/cluster/apply.ts'
import { changeCluster } from '../../src/operations/cluster/change.ts'
import { openCluster } from '../../src/operations/operation.ts'
import { withVersion } from '../../src/spec/change.ts'
import { readDeclared } from '../../src/state/declared.ts'
import { keys } from '../../src/state/store/keys.ts'
import { undoFormat } from '../../src/state/store/marks.ts'
import { type SimulatedCluster, simulatedCluster } from '../state/backups/simulated-cluster.ts'
import { mastersOf } from '../state/backups/simulated-machines.ts'
import * as snapshots from '../state/backups/snapshot.ts'

const older = '1.36.3'
let cluster: SimulatedCluster

beforeEach(async () => {
  cluster = await simulatedCluster(older)
  // The backup precedes the steps, which these machines cannot run.
  vi.spyOn(apply, 'applyCluster').mockResolvedValue({} as never)
})
afterEach(() => {
  cluster.bed.remove()
  vi.restoreAllMocks()
})

const changeTo = (version: string, options = {}) =>
  changeCluster(cluster.bed.operation, 'try', (declaration) => withVersion(declaration, version), {
    apply: true,
    replace: {},
    ...options,
  })

const declaredVersion = async (): Promise<string> =>
  (await readDeclared(cluster.store, 'try')).declaration.cluster.spec.kubernetesVersion

function corruptSnapshots(): void {
  const { snapshotWith } = snapshots
  vi.spyOn(snapshots, 'snapshotWith').mockImplementation((objects) => snapshotWith(objects).fill(0))
}

test.each(['1.36.4', '1.37.3', '1.36.2'])('a change to %s begins with one backup', async (version) => {
  await changeTo(version)
  const [first] = mastersOf(cluster)
  first.userData = { ...first.userData, kubernetesVersion: version }
  await changeTo(version)

  expect(cluster.backups.map(({ backup }) => backup.kubernetesVersion)).toEqual([older])
})

test('a preview announces the backup, and takes none', async () => {
  const { notes } = await changeTo('1.36.4', { apply: false })

  expect(notes).toEqual([expect.stringContaining('backed up')])
  expect(cluster.backups).toEqual([])
})

test('replacing masters with the same version takes no backup, and neither does --no-backup', async () => {
  await changeTo(older, { replace: { force: true } })
  await changeTo('1.36.4', { backsUp: false })

  expect(cluster.backups).toEqual([])
})

test('a backup that cannot be read back stops an upgrade before the spec changes', async () => {
  corruptSnapshots()

  await expect(changeTo('1.36.4')).rejects.toMatchObject({
    code: 'backup-not-taken',
    message: expect.stringContaining('corrupt'),
  })

  expect(await declaredVersion()).toBe(older)
})

test.each([
  ['a downgrade', '1.36.2', {}],
  ['--cloudonly', '1.36.4', { drain: { cloudOnly: true } }],
])('it does not stop %s', async (_, version, options) => {
  corruptSnapshots()

  await changeTo(version, options)

  expect([cluster.backups.length, await declaredVersion()]).toEqual([1, version])
})

async function upgradeThrough(...versions: string[]): Promise<void> {
  for (const kubernetesVersion of versions) {
    await changeTo(kubernetesVersion)
    for (const machine of cluster.inventory.machines)
      machine.userData = { ...machine.userData, kubernetesVersion }
  }
}

/** The version in each backup that is still stored, oldest first. */
async function stored(): Promise<string[]> {
  const { operation } = cluster.bed
  const backups = await (await backupsOf(operation, await openCluster(operation, 'try'))).list('try')
  return backups.map(({ kubernetesVersion }) => kubernetesVersion).reverse()
}

function skipDays(days: number): void {
  const { now } = Date
  vi.spyOn(Date, 'now').mockImplementation(() => now() + days * 24 * 3_600_000)
}

test('old backups of earlier upgrades are removed, and those of `backup create` stay', async () => {
  const { operation } = cluster.bed
  const own = await backupNow(operation, await openCluster(operation, 'try'))
  await upgradeThrough('1.36.4', '1.36.5', '1.36.6', '1.36.7')
  const ofUser = own.map(() => older)
  expect(await stored()).toEqual([...ofUser, older, '1.36.4', '1.36.5', '1.36.6'])
  skipDays(31)

  await upgradeThrough('1.36.8')

  expect(await stored()).toEqual([...ofUser, '1.36.5', '1.36.6', '1.36.7'])
})

test('neither reruns nor going back and forth remove the backup from before the first attempt', async () => {
  await upgradeThrough('1.36.4')
  await changeTo('1.36.5')
  skipDays(31)

  for (let rerun = 0; rerun < 2; rerun++) await changeTo('1.36.5')
  await upgradeThrough('1.36.5', '1.36.4', '1.36.5')

  expect(await stored()).toEqual([older, '1.36.4', '1.36.4', '1.36.4', '1.36.4', '1.36.5', '1.36.4'])
})

test('a backup stays while no newer one can be verified, or an unfinished restore needs it', async () => {
  await upgradeThrough('1.36.4', '1.36.5', '1.36.6')
  skipDays(31)
  corruptSnapshots()
  await expect(changeTo('1.36.7')).rejects.toThrow('corrupt')
  expect(await stored()).toContain(older)

  vi.mocked(snapshots.snapshotWith).mockRestore()
  await cluster.store.put(
    keys.undo('try'),
    undoFormat.write({ backup: cluster.backups[0].backup.id } as never),
  )
  await changeTo('1.36.7')
  expect(await stored()).toContain(older)

  await cluster.store.delete(keys.undo('try'))
  await changeTo('1.36.7')
  expect(await stored()).not.toContain(older)
})
