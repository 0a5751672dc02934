import { addAbortListener } from 'node:events'
import { folders } from '../../agent/context.ts'
import { HoldfastError, interrupted } from '../../base/errors.ts'
import { asStep, warn } from '../../base/events.ts'
import { untilClear } from '../../base/until.ts'
import { refuseLegacyAgents } from '../../control-plane/seats/machine-task.ts'
import type { Machine } from '../../core/inventory.ts'
import {
  type ComponentName,
  componentNames,
  planChange,
  stoppedBy,
  unitNames,
} from '../../core/quorum/components.ts'
import { lastControllers, mayStop, stoppedEtcds } from '../../core/quorum/may-stop.ts'
import { describeCopies, manifestCopies } from '../../kube/config/manifest-copies.ts'
import { firstOf } from '../../spec/nearest.ts'
import { type Heartbeat, heartbeatFormat, stoppedPart } from '../../state/store/heartbeats.ts'
import { keys } from '../../state/store/keys.ts'
import type { StateStore } from '../../state/store/store.ts'
import { withEtcdMembers } from '../cluster/etcd.ts'
import { asEvent } from '../events/record.ts'
import { withOperationLock } from '../lock.ts'
import { type Cluster, type Operation, openCluster, throwIfStopped } from '../operation.ts'
import { changeIfPresent } from '../records.ts'
import { type ChangedComponent, type ComponentAction, changeMachine } from './change.ts'
import { type ComponentStatus, componentsOf, observeComponents, observedMasters } from './observe.ts'
import type { Targets } from './targets.ts'

export interface ChangeOptions {
  /** If empty: everything that was stopped on purpose. */
  names: readonly ComponentName[]
  /** Stops components even if that breaks quorum or stops the last apiserver. */
  force: boolean
  /** One machine at a time. */
  rolling: boolean
}

const balancedTimeoutMs = 30_000
const maxNamed = 10

/**
 * Stops, starts or restarts components on the chosen machines, and waits until that is done.
 * @throws HoldfastError `component-needed`, `component-not-changed`.
 */
export async function changeComponents(
  operation: Operation,
  targets: Targets,
  action: ComponentAction,
  options: ChangeOptions,
): Promise<ChangedComponent[]> {
  refuseLegacyAgents(targets.chosen, 'stop and start components')
  const run = () => changeInRounds(operation, targets, action, options)
  // Two concurrent commands could each stop a member. Starting is harmless, and must work without the state store.
  if (action !== 'start' && !options.force) return withOperationLock(operation, targets.cluster, run)
  // A salvage leaves the controller-manager stopped, also with external etcd.
  if (action !== 'start') await targets.agents.refuseReadOnly?.(targets.cluster)
  return run()
}

/** Like `changeComponents`, for a caller that already holds the lock. */
async function changeInRounds(
  operation: Operation,
  targets: Targets,
  action: ComponentAction,
  options: ChangeOptions,
): Promise<ChangedComponent[]> {
  const { names } = options
  const chosen = targets.chosen.filter(
    (machine) =>
      names.length === 0 || componentsOf(targets.agents, machine).some((name) => names.includes(name)),
  )
  const rounds = options.rolling ? chosen.map((machine) => [machine]) : [chosen]
  const changed: ChangedComponent[] = []
  for (const machines of rounds) {
    throwIfStopped(operation)
    if (options.rolling && action === 'restart') await transferLeadership(operation, targets, machines, names)
    const now = await changeRound(operation, targets, machines, action, options)
    changed.push(...now)
    if (options.rolling) await untilBalanced(targets, now)
  }
  return changed
}

/** While a leader restarts, every write waits for an election. If leadership transfer fails, it restarts anyway. */
async function transferLeadership(
  operation: Operation,
  { cluster }: Targets,
  machines: readonly Machine[],
  names: readonly ComponentName[],
): Promise<void> {
  if (!names.some((name) => name.startsWith('etcd-'))) return
  for (const { id } of machines) {
    await openCluster(operation, cluster)
      .then((opened) => withEtcdMembers(opened, (members) => members.moveLeaders(id)))
      .catch(() => {})
  }
}

interface Change {
  machine: string
  own: ComponentStatus[]
  /** What is stopped on purpose before and after the change. */
  stopped: ComponentName[]
  after: ComponentName[]
  wanted: readonly ComponentName[]
}

/** Changes all of these machines at the same time. */
async function changeRound(
  operation: Operation,
  targets: Targets,
  machines: readonly Machine[],
  action: ComponentAction,
  { names, force }: ChangeOptions,
): Promise<ChangedComponent[]> {
  const { cloud, agents, cluster, masters } = targets
  const workers = machines.filter(({ role }) => role !== 'master')
  const observed = await observeComponents(agents, [...masters, ...workers])
  const changeOf = (machine: Machine): Change => {
    const own = observed.filter((one) => one.machine === machine.id)
    const stopped = own.filter(({ isStopped }) => isStopped).map(({ component }) => component)
    const named =
      names.length > 0 ? componentsOf(agents, machine).filter((name) => names.includes(name)) : stopped
    const wanted = machines.some(({ id }) => id === machine.id) ? named : []
    const { unmark } = planChange(action, wanted, stopped)
    const after = action === 'stop' ? [...stopped, ...wanted] : stopped.filter((one) => !unmark.includes(one))
    return { machine: machine.id, own, stopped, wanted, after }
  }
  const changes = machines.map(changeOf).filter(({ wanted }) => wanted.length > 0)
  if (changes.length === 0) return []
  const stops = changes.flatMap(({ machine, wanted }) => wanted.map((component) => ({ machine, component })))
  const before = observedMasters(masters, observed)
  if (action !== 'start' && !force) {
    // A restart may be just what a member without a leader needs.
    const answer = mayStop(action === 'stop' ? before : before.map((one) => ({ ...one, waiting: [] })), stops)
    if (!answer.may) throw refused(action, answer.reason, changes.length > 1)
    for (const { machine, wanted } of changes) await refuseCopies(cloud, machine, wanted)
  }
  const withoutQuorum = action === 'stop' ? [] : stoppedEtcds(masters.map((one) => changeOf(one).after))
  const changed = await asEvent(operation, cluster, eventOf(action, changes), async () =>
    (
      await Promise.all(
        changes.map((one) => changeStep(operation, targets, action, { ...one, withoutQuorum })),
      )
    ).flat(),
  )
  if (action === 'stop') for (const text of lastControllers(before, stops)) warn(operation.report, text)
  for (const name of new Set(
    changed.flatMap(({ component, state }) => (state === 'running' ? component : [])),
  ))
    warn(operation.report, `${name} has no quorum until you start it on more masters.`)
  return changed
}

const verbs = { stop: 'Stop', start: 'Start', restart: 'Restart' }

function eventOf(
  action: ComponentAction,
  changes: readonly Change[],
): { reason: string; message: string; node?: string } {
  const names = componentNames.filter((name) => changes.some(({ wanted }) => wanted.includes(name)))
  const machines = changes.map(({ machine }) => machine)
  return {
    reason: `${verbs[action]}Component`,
    message: `${verbs[action]} ${names.join(', ')} on ${firstOf(machines, maxNamed).join(', ')}`,
    ...(machines.length === 1 && { node: machines[0] }),
  }
}

function changeStep(
  { store, report, stop }: Operation,
  targets: Targets,
  action: ComponentAction,
  change: Change & { withoutQuorum: readonly ComponentName[] },
): Promise<ChangedComponent[]> {
  const { machine, stopped, wanted, after } = change
  const note = (): Promise<void> => noteStopped(store, targets.cluster, machine, after)
  return asStep(
    report,
    `${action} ${machine}`,
    `${verbs[action]} ${wanted.join(', ')} on ${machine}`,
    async () => {
      const changing = changeMachine(targets, action, change)
      // To be safe, a component is recorded as stopped from before it stops until after it has started.
      const [done] = await Promise.all([
        // A stop or restart keeps the lock until it is complete, so that the next one sees its effect.
        action === 'start' ? untilStopped(stop, changing, machine) : changing,
        action === 'stop' && note(),
      ])
      if (after.length < stopped.length) await note()
      return done
    },
  )
}

/** Ends the wait, but not the change: the machine completes that itself. */
async function untilStopped<T>(stop: AbortSignal, changing: Promise<T>, machine: string): Promise<T> {
  const { promise, reject } = Promise.withResolvers<never>()
  const listener = addAbortListener(stop, () =>
    reject(interrupted(`The start may still complete. Check \`holdfast component status --on ${machine}\`.`)),
  )
  return Promise.race([changing, promise]).finally(() => listener[Symbol.dispose]())
}

/** @throws HoldfastError `component-not-changed` if a copy of its manifest would keep a component running */
async function refuseCopies(
  cloud: Targets['cloud'],
  machine: string,
  wanted: readonly ComponentName[],
): Promise<void> {
  if (wanted.every((name) => unitNames.includes(name))) return
  const host = await cloud.host(machine)
  const { stdout } = await host.run(['ls', folders.manifests])
  const affected = stoppedBy(new Map(wanted.map((name) => [name, 'stop'])))
  const all = await manifestCopies(folders.manifests, stdout.split('\n'), (path) => host.readFile(path))
  const copies = all.filter(({ component }) => affected.includes(component))
  if (copies.length === 0) return
  throw new HoldfastError(
    'component-not-changed',
    `Nothing was changed on ${machine}: ${describeCopies(copies)}, and kubelet would keep running it`,
    {
      remedy: 'Move that file to another directory.',
    },
  )
}

const refused = (action: 'stop' | 'restart', reason: string, several: boolean): HoldfastError =>
  new HoldfastError(
    'component-needed',
    `Nothing was ${action === 'stop' ? 'stopped' : 'restarted'}: ${reason}`,
    {
      remedy:
        action === 'restart' && several
          ? 'Use --rolling to restart one machine at a time.'
          : `Use --force to ${action} it anyway.`,
    },
  )

/** Waits until the load balancer uses these apiservers again, before the next master is restarted. */
async function untilBalanced(
  { cloud, cluster }: Targets,
  changed: readonly ChangedComponent[],
): Promise<void> {
  const apiservers = changed.filter(({ component }) => component === 'kube-apiserver')
  const names = await untilClear(
    async () => {
      const targets = (await cloud.endpointTargets?.(cluster)) ?? []
      const down = targets.filter(({ name, up }) => !up && apiservers.some(({ machine }) => machine === name))
      return down.map(({ name }) => name).join(', ') || undefined
    },
    { timeoutMs: balancedTimeoutMs, everyMs: 100 },
  )
  if (names === undefined) return
  throw new HoldfastError('component-not-changed', `The load balancer cannot reach ${names}`, {
    remedy: `Check \`holdfast component status --on ${names}\`.`,
  })
}

/** Restarts those components of a master that started before `changedMs`. Others have read the files already. */
export async function restartOlder(
  { operation, cluster, masters }: { operation: Operation; cluster: Cluster; masters: readonly Machine[] },
  master: Machine,
  names: readonly ComponentName[],
  changedMs: number,
): Promise<void> {
  const observed = await observeComponents(cluster.provider, [master])
  const older = observed.filter(
    ({ component, since }) => names.includes(component) && since && Date.parse(since) < changedMs,
  )
  if (older.length === 0) return
  const targets = {
    cloud: cluster.cloud,
    agents: cluster.provider,
    cluster: cluster.name,
    masters: [...masters],
    chosen: [master],
  }
  // With fewer masters, nothing can restart without an interruption.
  const force = masters.length < 3
  await changeInRounds(operation, targets, 'restart', {
    names: older.map(({ component }) => component),
    rolling: true,
    force,
  })
}

/**
 * Records in a machine's heartbeat which components were stopped on purpose. Its agent does that too, but it may be
 * unresponsive, and the machine would then be repaired. Never fails: components must also stop and start without the
 * state store.
 */
export async function noteStopped(
  store: StateStore,
  cluster: string,
  machine: string,
  stopped: readonly ComponentName[],
): Promise<void> {
  const names = componentNames.filter((name) => stopped.includes(name)).join(', ')
  const change = (heartbeat: Heartbeat): Heartbeat => {
    const { [stoppedPart]: _before, ...others } = heartbeat.waiting
    return { ...heartbeat, waiting: names === '' ? others : { ...others, [stoppedPart]: names } }
  }
  // After a conflict, the agent is alive and reports it.
  await changeIfPresent(store, keys.machine(cluster, machine), heartbeatFormat, change, 1).catch(() => {})
}
