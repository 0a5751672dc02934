import { folders } from '../../agent/context.ts'
import { HoldfastError } from '../../base/errors.ts'
import { asStep } from '../../base/events.ts'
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
import { mayStop } from '../../core/quorum/may-stop.ts'
import { describeCopies, manifestCopies } from '../../kube/config/manifest-copies.ts'
import { type Heartbeat, heartbeatFormat, stoppedPart } from '../../state/store/heartbeats.ts'
import { keys } from '../../state/store/keys.ts'
import type { StateStore } from '../../state/store/store.ts'
import { withEtcdMembers } from '../cluster/etcd.ts'
import { withOperationLock } from '../lock.ts'
import { type Cluster, type Operation, openCluster, throwIfStopped } from '../operation.ts'
import { changeIfPresent } from '../records.ts'
import { type ChangedComponent, type ComponentAction, changeMachine } from './change.ts'
import { componentsOf, observeComponents, observedMasters } from './observe.ts'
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
  await targets.agents.refuseReadOnly?.(targets.cluster)
  return run()
}

/** Like `changeComponents`, for a caller that already holds the lock. */
async function changeInRounds(
  operation: Operation,
  targets: Targets,
  action: ComponentAction,
  options: ChangeOptions,
): Promise<ChangedComponent[]> {
  const { chosen } = targets
  const rounds = options.rolling ? chosen.map((machine) => [machine]) : [chosen]
  const changed: ChangedComponent[] = []
  for (const machines of rounds) {
    throwIfStopped(operation)
    if (options.rolling && action === 'restart')
      await transferLeadership(operation, targets, machines, options.names)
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

/** Changes all of these machines at the same time. */
async function changeRound(
  operation: Operation,
  { cloud, agents, cluster, masters }: Targets,
  machines: readonly Machine[],
  action: ComponentAction,
  { names, force }: ChangeOptions,
): Promise<ChangedComponent[]> {
  const workers = machines.filter(({ role }) => role !== 'master')
  const observed = await observeComponents(agents, [...masters, ...workers])
  const changes = machines.flatMap((machine) => {
    const own = observed.filter((one) => one.machine === machine.id)
    const stopped = own.filter(({ isStopped }) => isStopped).map(({ component }) => component)
    const wanted =
      names.length > 0 ? componentsOf(agents, machine).filter((name) => names.includes(name)) : stopped
    return wanted.length > 0 ? [{ machine: machine.id, own, stopped, wanted }] : []
  })
  if (action !== 'start' && !force) {
    const stops = changes.flatMap(({ machine, wanted }) =>
      wanted.map((component) => ({ machine, component })),
    )
    const answer = mayStop(observedMasters(masters, observed), stops)
    if (!answer.may) throw refused(action, answer.reason, changes.length > 1)
    for (const { machine, wanted } of changes) await refuseCopies(cloud, machine, wanted)
  }
  const changed = await Promise.all(
    changes.map((change) => {
      const verb = { stop: 'Stop', start: 'Start', restart: 'Restart' }[action]
      const title = `${verb} ${change.wanted.join(', ')} on ${change.machine}`
      const { machine, stopped, wanted } = change
      const { unmark } = planChange(action, wanted, stopped)
      const after =
        action === 'stop' ? [...stopped, ...wanted] : stopped.filter((one) => !unmark.includes(one))
      const note = (): Promise<void> => noteStopped(operation.store, cluster, machine, after)
      return asStep(operation.report, `${action} ${machine}`, title, async () => {
        // To be safe, a component is recorded as stopped from before it stops until after it has started.
        const [done] = await Promise.all([
          changeMachine({ cloud, agents }, action, change),
          action === 'stop' && note(),
        ])
        if (unmark.length > 0) await note()
        return done
      })
    }),
  )
  return changed.flat()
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
