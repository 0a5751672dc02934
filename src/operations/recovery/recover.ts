import { HoldfastError } from '../../base/errors.ts'
import { type DataSurvey, isLost } from '../../control-plane/control-plane.ts'
import { findCopy } from '../../core/quorum/recovery.ts'
import { journalled } from '../journal.ts'
import { withLockedCluster } from '../lock.ts'
import type { Operation } from '../operation.ts'
import { finishRestore } from './finish-restore.ts'
import { rebuildEtcd, refuseUnreachableMasters, surveyData } from './rebuild.ts'
import { forgetFailedAttempt, readUnfinished } from './unfinished.ts'

/**
 * Recovers a cluster that lost etcd quorum, as the next generation, from the copy with the most data. It can
 * be killed at any moment and run again.
 * @param show is called before anything is changed.
 * @throws HoldfastError `quorum-exists`, `nothing-left`, `member-not-rebuilt`, `recovery-outdated`
 */
export async function recoverCluster(
  operation: Operation,
  name: string,
  options: {
    from: string | undefined
    gone?: readonly string[]
    keyFile?: string
    show: (survey: DataSurvey) => void
  },
): Promise<void> {
  const { cluster, restored } = await withLockedCluster(
    operation,
    name,
    async (cluster, lock) => {
      const survey = await surveyData(operation, cluster, { chosen: options.from, gone: options.gone })
      options.show(survey)
      // A restore that was killed early changed nothing, but left the agents paused.
      if (!survey.etcds.some(isLost)) await survey.resume()
      await forgetFailedAttempt(operation, survey)
      await refuseIfNeedless(operation, survey, options.from)
      const rebuild = () => rebuildEtcd(operation, cluster, survey, lock, options)
      return { cluster, restored: await journalled(operation.store, name, 'recover', rebuild) }
    },
    { spec: 'recovery' },
  )
  await finishRestore(operation, cluster, restored)
}

/** @throws HoldfastError if there is nothing to recover, or nothing to recover from. */
export async function refuseIfNeedless(
  operation: Operation,
  survey: DataSurvey,
  from?: string,
): Promise<void> {
  const { cluster, etcds } = survey
  if (from !== undefined && !etcds.some(({ copies }) => findCopy(copies, from))) {
    throw new HoldfastError('copy-not-found', `No data for ${cluster} found in ${from}`, {
      remedy: `\`holdfast recover ${cluster}\` lists the surviving copies.`,
    })
  }
  const reasons = etcds.map(({ decision }) => decision.reason).join('; ')
  if (etcds.some(({ decision }) => decision.do === 'stop')) {
    throw new HoldfastError('nothing-left', `${cluster} cannot be recovered automatically: ${reasons}`, {
      remedy:
        'Specify another copy with --from, reattach a master’s volume, or restore a backup with `holdfast etcd restore`.',
    })
  }
  refuseUnreachableMasters(survey)
  if (etcds.some(({ decision }) => decision.do === 'rebuild' || decision.do === 'finish')) return
  if (from === undefined && (await readUnfinished(operation, survey)))
    return operation.report({
      type: 'note',
      message: 'etcd has quorum, but the last restore or recovery has not finished.',
    })
  throw new HoldfastError('quorum-exists', `${cluster} needs no recovery: ${reasons}`, {
    remedy: `\`holdfast validate cluster ${cluster}\` shows what is missing.`,
  })
}
