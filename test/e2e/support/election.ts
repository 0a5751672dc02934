import type { FailedRun } from './writer.ts'

/** What an apiserver answers if etcd has dropped a proposal because its leader changed. */
const leaderLost = /^500 .*(etcdserver: (request timed out|leader changed|no leader)|raft proposal dropped)/

/** etcd's followers wait between one and two seconds for their leader. */
const electionMs = 2_000

/**
 * All machines share this host's processors and disk. If a sync of etcd's leader is held up for more than a second, the
 * others elect a new leader, and the writes that the old one took meanwhile are lost.
 * @returns the failures that one such election does not explain
 */
export function beyondOneElection(
  runs: readonly FailedRun[],
  wasHeldUp: (fromMs: number, toMs: number) => boolean,
): FailedRun[] {
  const beginMs = runs[0]?.fromMs ?? 0
  const isExplained = ({ reason, toMs }: FailedRun): boolean =>
    leaderLost.test(reason) && toMs - beginMs <= electionMs && wasHeldUp(beginMs, beginMs + electionMs)
  return runs.filter((run) => !isExplained(run))
}
