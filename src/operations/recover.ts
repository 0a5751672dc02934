import { HoldfastError } from '../common/errors.ts'
import { backUpNewGeneration } from './backups.ts'
import { bringBack, isLost, resumeAgents } from './bring-back.ts'
import { journalled } from './journal.ts'
import { withOperationLock } from './lock.ts'
import type { Operation } from './operation.ts'
import { refuseRivals } from './rebuild-own.ts'
import { findWhatIsLeft, type WhatIsLeft } from './surviving-data.ts'
import { validateCluster } from './validate.ts'

/** Enough time for every seat to join again, one after the other. */
export const wholeAgainMs = 10 * 60_000

/**
 * Brings back a cluster whose etcd lost its quorum, as the next generation, from the copy with the most data. It can
 * be killed at any moment and run again.
 * @param show is called before anything is changed.
 * @throws HoldfastError `quorum-exists`, `nothing-left`, `member-not-rebuilt`
 */
export async function recoverCluster(
  operation: Operation,
  cluster: string,
  options: {
    from: string | undefined
    gone?: readonly string[] | undefined
    keyFile?: string | undefined
    show: (left: WhatIsLeft) => void
  },
): Promise<void> {
  await withOperationLock(operation, cluster, async (lock) => {
    const left = await findWhatIsLeft(operation, cluster, options.from, options.gone)
    options.show(left)
    // A restore that was killed early changed nothing, but left the agents paused.
    if (!left.etcds.some(isLost)) await resumeAgents(left)
    refuseIfNeedless(left, options.from)
    await journalled(operation.store, cluster, 'recover', () => bringBack(operation, left, lock, options))
  })
  await validateCluster(operation, cluster, { waitMs: wholeAgainMs, mustPass: true })
  await backUpNewGeneration(operation, cluster)
}

/** @throws HoldfastError if there is nothing to recover, or nothing to recover from. */
export function refuseIfNeedless(left: WhatIsLeft, from?: string): void {
  const { cluster, etcds } = left
  if (from !== undefined && !etcds.some(({ copies }) => copies.some(({ where }) => where === from))) {
    throw new HoldfastError('copy-not-found', `Nothing of ${cluster} is left in ${from}`, {
      remedy: `\`holdfast recover ${cluster}\` lists what is left.`,
      exitCode: 2,
    })
  }
  const reasons = etcds.map(({ decision }) => decision.reason).join('; ')
  if (etcds.some(({ decision }) => decision.do === 'stop')) {
    throw new HoldfastError('nothing-left', `${cluster} cannot be recovered: ${reasons}`, {
      remedy:
        'Attach a volume of one of its masters again, or restore a backup with `holdfast etcd restore`.',
    })
  }
  refuseRivals(left)
  if (etcds.some(({ decision }) => decision.do === 'rebuild' || decision.do === 'finish')) return
  throw new HoldfastError('quorum-exists', `${cluster} needs no recovery: ${reasons}`, {
    remedy: `\`holdfast validate cluster ${cluster}\` shows what is missing.`,
    exitCode: 2,
  })
}
