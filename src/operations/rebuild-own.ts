import { ignoreNewer } from '../backups/backup.ts'
import { backupFolder } from '../backups/folder.ts'
import type { OwnEtcd } from '../clouds/own-etcd.ts'
import { HoldfastError } from '../common/errors.ts'
import type { HeldLock } from '../store/lock.ts'
import { withPlainSnapshot } from './backup-snapshot.ts'
import { refuseLostLock } from './lock.ts'
import type { Operation } from './operation.ts'
import { fetchBackup } from './own-etcd.ts'
import type { WhatIsLeft } from './surviving-data.ts'

/** The cloud does it where machines run no agent. */
export async function rebuildOwn(
  operation: Operation,
  left: WhatIsLeft,
  own: OwnEtcd,
  lock: HeldLock,
  keyFile: string | undefined,
): Promise<void> {
  refuseRivals(left)
  for (const { decision } of left.etcds) {
    await refuseLostLock(lock, left.cluster)
    if (decision.do === 'finish') await own.finish(operation.report)
    if (decision.do !== 'rebuild') continue
    const { from, generation } = decision
    if ('folder' in from) await own.rebuild(from, generation, operation.report)
    if ('backup' in from) {
      const store = backupFolder(operation.home)
      const isHere = (await store.list(left.cluster, ignoreNewer)).some(({ id }) => id === from.backup.id)
      if (!isHere) await fetchBackup(operation, left.cluster, from.backup.id)
      await withPlainSnapshot(operation, from.backup, { source: store, keyFile }, (file) =>
        own.rebuild({ ...from, file }, generation, operation.report),
      )
    }
  }
}

/** @throws HoldfastError `masters-silent` if the old cluster could continue beside the new one. */
export function refuseRivals({ cluster, rivals = [] }: WhatIsLeft): void {
  if (rivals.length === 0) return
  const names = rivals.join(', ')
  throw new HoldfastError(
    'masters-silent',
    `${names} cannot be reached. If they still run, they could continue ${cluster} with its old data`,
    {
      remedy: `Start them and check SSH. If their disks are lost or erased, add \`--gone ${rivals.join(',')}\`.`,
      exitCode: 4,
    },
  )
}
