import { expect, test } from 'vitest'
import { healingBed } from '../../e2e/support/healing-bed.ts'
import { untilNoted, votersOf } from '../../e2e/support/pool.ts'
import { expectRefusal, restoreSnapshot, saveSnapshot, untilAlone } from './snapshots.ts'

/** The cluster does not recover from this, so it comes last. */
const { bed, untilWhole, validated } = healingBed()

test("masters that each restore a snapshot with etcdutl's defaults are reported, and left alone", async () => {
  const { masters } = await untilWhole()
  await Promise.all(masters.map(saveSnapshot))

  await Promise.all(masters.map((master) => restoreSnapshot(master)))
  await Promise.all(masters.map(untilAlone))

  await untilNoted(masters, 'run different etcd clusters')
  await validated(/All masters run the same etcd cluster +NO/i)
  await expectRefusal(bed)
  for (const master of masters) expect(Object.keys(await votersOf(master))).toEqual([master.name])
})
