import type { FailedRun, Writes } from './writer.ts'

/** What a client sees if etcd, an apiserver or the load balancer's checks run out of time. */
const outOfTime = /^no answer|^(429|500|504) .*(etcdserver|raft|[Tt]ime|Too many)|ECONNRESET|socket|EPIPE/

const nearMs = 10_000

/** While etcd hands over its lead, the leader refuses writes, and those that followers forward are never answered. */
const dropped = /^500 .*(raft proposal dropped|etcdserver: request timed out)/
/** An election takes a second or more, so it fails requests for longer than this. */
const handOverMs = 300

/** @returns the failures that are not explained by three masters handing over etcd's lead, once each */
export function beyondHandOver(runs: readonly FailedRun[]): FailedRun[] {
  const brief = runs.filter(({ reason, fromMs, toMs }) => dropped.test(reason) && toMs - fromMs <= handOverMs)
  return runs.filter((run) => !brief.slice(0, 3).includes(run))
}

const moments = (fromMs: number, toMs: number): number[] =>
  Array.from({ length: Math.ceil((toMs - fromMs) / 500) }, (_, index) => fromMs + index * 500)

/**
 * All machines share this host's processors and disk. If those hold them up for seconds, etcd loses its leader and
 * apiservers fail their checks. A fault of Holdfast fails requests while those around it are fast, or lets none through.
 * @returns the failures that an overloaded host does not explain
 */
export function beyondOverload(
  { runs, slowAtMs }: Pick<Writes, 'runs' | 'slowAtMs'>,
  wasHeldUp: (fromMs: number, toMs: number) => boolean,
): FailedRun[] {
  const isExplained = ({ reason, fromMs, toMs, waitedMs = 0 }: FailedRun): boolean =>
    outOfTime.test(reason) &&
    // Requests pile up on a starved apiserver, and fail together when an agent closes its connections.
    toMs - (fromMs + waitedMs) <= nearMs &&
    moments(fromMs - nearMs / 2, toMs + nearMs / 2).some((atMs) => wasHeldUp(atMs, atMs + 1_000)) &&
    slowAtMs.some((atMs) => atMs >= fromMs - nearMs && atMs <= toMs + nearMs)
  return runs.filter((run) => !isExplained(run))
}
