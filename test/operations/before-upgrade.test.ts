import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import * as apply from '../../src/operations/cluster/apply.ts'
import { changeCluster } from '../../src/operations/cluster/change.ts'
import { withVersion } from '../../src/spec/change.ts'
import { readDeclared } from '../../src/state/declared.ts'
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
