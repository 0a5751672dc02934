import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../../base/errors.ts'
import { jsonFormat } from '../../../base/format.ts'
import { listOf, mapOf, number, object, oneOf, string } from '../../../base/shape.ts'
import { advanceClocks, type Clocks, restartClocks } from '../../../core/repair/clocks.ts'
import { decideRepairs, type Repair, type Verdict } from '../../../core/repair/decide.ts'
import { isBroken, type MachineObservation } from '../../../core/repair/health.ts'
import {
  noHistory,
  type RepairHistory,
  type Replacements,
  withoutSettled,
  withStep,
} from '../../../core/repair/history.ts'
import type { Node } from '../../../kube/api/objects.ts'
import { keys } from '../../../state/store/keys.ts'
import type { StateStore } from '../../../state/store/store.ts'
import { recordEvent } from '../../events/record.ts'
import { repairNotes } from '../../repair/notes.ts'
import type { Observation, Term, Work } from '../duties/duty.ts'
import { circumstancesOf, observedMachine, observeQuorum, whyNoApi } from './observe.ts'

const pollIntervalMs = 4_500
/** Starting or recovering machines are briefly unhealthy. During this time nothing is read or reported. */
const quietMs = 15_000
const partitionedMs = 30_000

/** Tests replace these. */
interface RepairDependencies {
  monotonicMs(): number
  wallMs(): number
  observeQuorum: typeof observeQuorum
  record: typeof recordEvent
}

const defaults: RepairDependencies = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  observeQuorum,
  record: recordEvent,
}

type Action = Verdict & { do: Repair }
const isAction = (verdict: Verdict): verdict is Action => verdict.do === 'restart' || verdict.do === 'replace'

/**
 * The duty that restarts and replaces unhealthy machines according to `decideRepairs`. While all are healthy, it
 * reads the state store once per term.
 */
export function repairMachines(term: Term, dependencies: RepairDependencies = defaults): Work {
  const { context, api, signal } = term
  const { store, provider, identity, gate } = context
  const self = identity.machineId
  const notes = repairNotes(context, dependencies)
  const circumstances = circumstancesOf(term, dependencies.monotonicMs, dependencies.observeQuorum)
  let clocks: Clocks = new Map()
  let stored: StoredHistory | undefined
  let last = { monotonicMs: dependencies.monotonicMs(), wallMs: dependencies.wallMs() }
  let withoutApiMs = 0
  let problem: string | undefined
  signal.addEventListener('abort', () => notes.show([]), { once: true })
  signal.addEventListener('abort', () => void gate.permits('repair-machine', undefined), { once: true })
  signal.addEventListener('abort', () => context.workloads.assign({ brokenNodes: [] }), { once: true })

  /** The monotonic clock stands still while a host is suspended, and the wall clock does not. */
  function elapsed(): number | undefined {
    const now = { monotonicMs: dependencies.monotonicMs(), wallMs: dependencies.wallMs() }
    const [passedMs, shownMs] = [now.monotonicMs - last.monotonicMs, now.wallMs - last.wallMs]
    if (passedMs < pollIntervalMs) return undefined
    last = now
    return shownMs - passedMs > quietMs ? Number.POSITIVE_INFINITY : passedMs
  }

  async function save(history: RepairHistory): Promise<void> {
    const revision = stored?.revision
    // If the write fails, the record is read again.
    stored = undefined
    stored = await writeRepairs(store, identity.cluster, { history, revision })
  }

  /** A partitioned master may still reach the state store, and would then keep the lock. */
  async function isCutOff({ machines }: Observation, elapsedMs: number): Promise<boolean> {
    withoutApiMs = (await whyNoApi(api)) ? withoutApiMs + Math.min(elapsedMs, quietMs) : 0
    if (withoutApiMs < partitionedMs || !machines.some(({ id, role }) => role === 'master' && id !== self))
      return false
    // With quorum it can still take backups, and another master would do no better.
    return (await dependencies.observeQuorum(context, 'main')).serving.length === 0
  }

  async function decide(machines: readonly MachineObservation[]): Promise<Verdict[]> {
    const found = await circumstances(machines)
    stored = await readRepairs(store, identity.cluster)
    const { history } = stored
    // Another master may have taken a step in the meantime.
    clocks = advanceClocks(clocks, machines, history, 0)
    const verdicts = decideRepairs({ ...found, self, machines, clocks, history, bootMs: provider.bootMs })
    const left = verdicts.flatMap((verdict) => (verdict.do === 'leave' ? [verdict.machine.id] : []))
    clocks = restartClocks(clocks, left)
    return verdicts
  }

  /** Decides again from fresh data, because the watch may be stuck and store reads may be cached. */
  async function confirmed(due: readonly Action[], observation: Observation): Promise<Action[]> {
    context.wake()
    const nodes = new Map<string, Node | undefined>(observation.nodes)
    const client = await api()
    for (const { machine } of due)
      nodes.set(machine.id, await client.tryGet<Node>(`/api/v1/nodes/${machine.id}`))
    const verdicts = await decide(
      observation.machines.map((one) => observedMachine(context, one, nodes.get(one.id))),
    )
    return verdicts.filter(isAction).filter(({ machine }) => due.some((one) => one.machine.id === machine.id))
  }

  /** Writes the record before acting. If two masters both think they coordinate, only one write succeeds. */
  async function act(action: Action, machines: readonly MachineObservation[]): Promise<void> {
    const { machine, do: repair } = action
    const history = stored?.history ?? noHistory
    await save(withStep(history, machine, repair === 'restart' ? 'restarting' : 'replacing', machines))
    clocks = restartClocks(clocks, [machine.id])
    try {
      await (repair === 'restart' ? provider.restart(machine.id) : provider.terminate(machine.id))
    } catch (error) {
      return notes.acted(action, error)
    }
    notes.acted(action)
    if (repair === 'restart') await save(withStep(history, machine, 'restarted', machines))
  }

  async function reconcile(observation: Observation, elapsedMs: number): Promise<void> {
    const { nodes } = observation
    if (await isCutOff(observation, elapsedMs)) return term.stepDown()
    if (!nodes) return
    const machines = observation.machines.map((one) => observedMachine(context, one, nodes.get(one.id)))
    stored ??= await readRepairs(store, identity.cluster)
    clocks = advanceClocks(clocks, machines, stored.history, elapsedMs)
    const kept = withoutSettled(stored.history, machines, (id) => clocks.get(id)?.healthyMs ?? 0)
    if (!isDeepStrictEqual(kept, stored.history)) await save(kept)
    const isNoticed = (one: MachineObservation): boolean =>
      isBroken(one) && (clocks.get(one.id)?.brokenMs ?? 0) >= quietMs
    const verdicts = machines.some(isNoticed) ? await decide(machines) : []
    if (signal.aborted) return
    // A new coordinator immediately requests the data loss report for restarted machines, whose next step needs it.
    // A flapping machine stays in the list, because a missing report would restart its clock.
    const mayGo = machines.filter((one) => {
      const brokenMs = clocks.get(one.id)?.brokenMs ?? 0
      return brokenMs >= quietMs || (kept.machines[one.id] && (isBroken(one) || brokenMs > 0))
    })
    context.workloads.assign({ brokenNodes: mayGo.map(({ id }) => id) })
    notes.show(verdicts.filter(({ machine }) => isNoticed(machine)))
    if (verdicts.some((verdict) => verdict.do === 'hand-over')) return term.stepDown()
    const due = verdicts.filter(isAction)
    const what = due.map(({ do: repair, machine, problem }) => `${repair} ${machine.id}, because ${problem}`)
    if (!(await gate.permits('repair-machine', what.join('; ') || undefined))) return
    for (const action of await confirmed(due, observation)) if (!signal.aborted) await act(action, machines)
  }

  return async (observe) => {
    const elapsedMs = elapsed()
    if (elapsedMs === undefined) return problem
    try {
      await reconcile(await observe(), elapsedMs)
      problem = undefined
    } catch (error) {
      // The cause of this error may also have kept machines from healing.
      clocks = restartClocks(clocks, [...clocks.keys()])
      notes.show([])
      problem = messageOf(error)
    }
    return problem
  }
}

const repairsFormat = jsonFormat(
  object<RepairHistory>({
    machines: mapOf(oneOf('restarting', 'restarted', 'replacing')),
    groups: mapOf(object<Replacements>({ rounds: number, before: listOf(string) })),
  }),
)

interface StoredHistory {
  history: RepairHistory
  /** Undefined until the first repair. */
  revision: number | undefined
}

/** A corrupt record counts as empty: repairs then start over with a restart. */
export async function readRepairs(store: StateStore, cluster: string): Promise<StoredHistory> {
  const key = keys.repairs(cluster)
  const stored = await store.get(key)
  const history = stored && repairsFormat.tryParse(stored.value, key)
  return { history: history ?? noHistory, revision: stored?.revision }
}

/** @throws StoreConflictError if another master has written the record since `revision`. */
async function writeRepairs(
  store: StateStore,
  cluster: string,
  { history, revision }: StoredHistory,
): Promise<StoredHistory> {
  const condition = revision === undefined ? ({ ifAbsent: true } as const) : { ifRevision: revision }
  return {
    history,
    revision: await store.put(keys.repairs(cluster), repairsFormat.write(history), condition),
  }
}
