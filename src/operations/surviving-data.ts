import type { FoundCopy } from '../agent/recovery.ts'
import type { Backup } from '../backups/backup.ts'
import { backupFolder } from '../backups/folder.ts'
import type { CheckContext } from '../checks/context.ts'
import type { Cloud, Machine } from '../clouds/cloud.ts'
import type { OwnEtcd } from '../clouds/own-etcd.ts'
import { messageOf } from '../common/errors.ts'
import { asStep } from '../common/events.ts'
import { isTooNew } from '../common/format.ts'
import { until } from '../common/until.ts'
import type { Genesis, SeatRecord } from '../quorum/records.ts'
import { type Copy, decideRecovery, type Left, type Recovery, rankCopies } from '../quorum/recovery.ts'
import { ETCD_NAMES, type EtcdName } from '../spec/types.ts'
import { readSeatRecords } from '../store/etcd-records.ts'
import { warnOfNewer } from './backup-store.ts'
import { isAgentTooOld, runTask } from './machine-task.ts'
import { type Operation, openDeclared } from './operation.ts'
import { openCheckContext } from './validate.ts'

/** A copy of the data, and how to reach it. */
export type LeftCopy = Copy &
  ({ machine: string; found: FoundCopy } | { folder: string } | { backup: Backup })

/** What is left of one etcd cluster, and what to do with it. */
export interface EtcdLeft extends Left<LeftCopy> {
  etcd: EtcdName
  genesis: Genesis
  decision: Recovery<LeftCopy>
}

export interface WhatIsLeft {
  cluster: string
  cloud: Cloud
  /** Running masters. */
  masters: Machine[]
  seats: SeatRecord[]
  etcds: EtcdLeft[]
  /** Set if the machines run no agent. Then the cloud rebuilds etcd. */
  own?: OwnEtcd
  /** Masters that do not answer but could still continue with the old data. */
  rivals?: readonly string[]
}

/** By then, killed machines have successors with their volumes. */
const settleMs = 60_000
const lookEveryMs = 1_000

/** Looks until the situation can be judged, because a starting machine may bring its data with it. */
export async function findWhatIsLeft(
  operation: Operation,
  cluster: string,
  chosen?: string,
  gone?: readonly string[],
): Promise<WhatIsLeft> {
  const { cloud } = await openDeclared(operation, cluster)
  const own = await cloud.ownEtcd?.(cluster)
  if (own) {
    return asStep(operation.report, 'left', `Look for what is left of ${cluster}`, () =>
      lookAtOwn(operation, cloud, own, cluster, { chosen, gone }),
    )
  }
  const context = await openCheckContext(operation, cluster)
  try {
    return await asStep(operation.report, 'left', `Look for what is left of ${cluster}`, async (progress) => {
      const judge = async (isLast: boolean): Promise<WhatIsLeft | undefined> => {
        context.nextRound()
        try {
          const left = await look(operation, context, cluster, chosen)
          const why = await whyNotYet(context, left)
          if (why === undefined || isLast) return left
          progress(why)
        } catch (error) {
          // A member or machine that is starting may answer once and then be gone again.
          if (isLast || isTooNew(error) || isAgentTooOld(error)) throw error
          progress(messageOf(error))
        }
        return undefined
      }
      return (await until(judge, {
        timeoutMs: cloud.returnsWithinMs ?? settleMs,
        everyMs: lookEveryMs,
      })) as WhatIsLeft
    })
  } finally {
    context.close()
  }
}

async function look(
  operation: Operation,
  context: CheckContext,
  cluster: string,
  chosen: string | undefined,
): Promise<WhatIsLeft> {
  const cloud = await operation.cloud(context.declaration.cluster.spec.cloud)
  const { machines } = await context.inventory()
  const masters = machines.filter(({ role, state }) => role === 'master' && state === 'running')
  const found = await Promise.all(masters.map((machine) => copiesOn(cloud, machine)))
  const seats = await readSeatRecords(operation.store, cluster)
  const uuid = (await context.genesis('main'))?.uuid
  const backups = (await context.backups()).filter((backup) => backup.uuid === uuid)
  const etcds: EtcdLeft[] = []
  for (const etcd of ETCD_NAMES) {
    const genesis = await context.genesis(etcd)
    if (!genesis) continue
    const { members, statuses } = await context.etcd(etcd)
    const voters = members.filter(({ isLearner }) => !isLearner)
    const answers = (id: string): boolean => statuses.some(({ status }) => status?.memberId === id)
    const recorded = seats.filter((seat) => seat.members[etcd].state !== 'unused').length
    const copies = rankCopies([
      ...found.flat().filter((copy) => copy.found.etcd === etcd && copy.found.stamp.uuid === genesis.uuid),
      ...backups
        .filter((backup) => backup.etcd === etcd && !isOfTwin(backup, genesis, chosen))
        .map(copyOfBackup),
    ])
    const left: Left<LeftCopy> = {
      etcd,
      genesis,
      voters: voters.length || recorded,
      answering: voters.filter(({ id }) => answers(id)).length,
      quorum: statuses.some(({ serves }) => serves),
      copies,
    }
    const wanted = copies.some(({ where }) => where === chosen) ? chosen : undefined
    etcds.push({ ...left, etcd, genesis, decision: decideRecovery(left, wanted) })
  }
  return { cluster, cloud, masters, seats, etcds }
}

/** A cluster that was restored elsewhere, for example as a drill, has the same UUID and may use the same destination. */
const isOfTwin = (
  { id, copiedTo, generation }: Backup,
  genesis: Genesis,
  chosen: string | undefined,
): boolean => copiedTo !== undefined && generation > genesis.generation && id !== chosen

async function copiesOn(cloud: Cloud, machine: Machine): Promise<(LeftCopy & { found: FoundCopy })[]> {
  const { id } = machine
  const copies = await runTask(cloud, machine, 'copies')
  return copies.map((found) => ({
    kind: found.current ? 'member' : 'set-aside',
    where: id,
    generation: found.stamp.generation,
    attempt: found.stamp.attempt,
    ...found.log,
    machine: id,
    found,
  }))
}

export const copyOfBackup = (backup: Backup): LeftCopy => ({
  kind: 'backup',
  where: backup.id,
  generation: backup.generation,
  attempt: 1,
  term: backup.term,
  index: backup.index,
  backup,
})

/** What may still change without help; undefined if nothing will, or if nothing has to be recovered. */
async function whyNotYet(
  context: CheckContext,
  { masters, seats, etcds }: WhatIsLeft,
): Promise<string | undefined> {
  if (etcds.every(({ decision }) => decision.do === 'nothing')) return undefined
  const declared = context.declaration.groups.filter(({ spec }) => spec.role === 'master' && spec.size > 0)
  const away = declared.find(
    ({ metadata, spec }) =>
      !masters.some(
        ({ group, id }) =>
          group === metadata.name && seats.some(({ seat, machine }) => seat === spec.seat && machine === id),
      ),
  )
  if (away) return `waiting for a machine of ${away.metadata.name}`
  const { volumes } = await context.inventory()
  const unused = volumes.find(({ attachedTo }) => attachedTo === undefined)
  if (unused) return `waiting until volume ${unused.id} is attached`
  return etcds.find(({ decision }) => decision.do === 'wait')?.decision.reason
}

/** The same as for clusters with agents. */
async function lookAtOwn(
  operation: Operation,
  cloud: Cloud,
  own: OwnEtcd,
  cluster: string,
  { chosen, gone = [] }: { chosen?: string | undefined; gone?: readonly string[] | undefined },
): Promise<WhatIsLeft> {
  const { uuid, silent, rivals, ...found } = await own.left(gone)
  const kept = [
    ...(await backupFolder(operation.home).list(cluster, warnOfNewer(operation))),
    ...(await own.backups()),
  ]
  const backups = new Map(kept.filter((backup) => backup.uuid === uuid).map((backup) => [backup.id, backup]))
  const copies: LeftCopy[] = rankCopies([...found.copies, ...[...backups.values()].map(copyOfBackup)])
  const genesis = { ...found.genesis, uuid, attempt: 1, founders: [] }
  const left = { ...found, etcd: 'main', genesis, copies } as const
  const decision = decideRecovery(left, chosen)
  if (decision.do === 'rebuild' && silent.length > 0) {
    const message = `${silent.join(', ')} cannot be reached, and may have newer data`
    operation.report({ type: 'warning', message })
  }
  return { cluster, cloud, masters: [], seats: [], etcds: [{ ...left, decision }], own, rivals }
}
