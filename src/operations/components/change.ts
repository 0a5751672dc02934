import { stoppedFolder } from '../../base/constants.ts'
import { HoldfastError } from '../../base/errors.ts'
import { type ComponentName, planChange, stoppedBy, unitNames } from '../../core/quorum/components.ts'
import { type ComponentStatus, probeMachine } from './observe.ts'
import type { Targets } from './targets.ts'

export type ComponentAction = 'stop' | 'start' | 'restart'

/** One component in its requested state. */
export interface ChangedComponent {
  machine: string
  component: string
  /** `running`: an etcd member that waits for quorum. */
  state: 'stopped' | 'running' | 'ready'
  /** Time until its process exited or it was ready. */
  afterMs: number
}

interface MachineChange {
  machine: string
  /** The state of its components just before. */
  own: readonly ComponentStatus[]
  /** Components that were stopped on purpose. */
  stopped: readonly ComponentName[]
  wanted: readonly ComponentName[]
  /** The etcd clusters that have no quorum after the change, because their other members stay stopped. */
  withoutQuorum: readonly ComponentName[]
}

const endTimeoutMs = 90_000
const readyTimeoutMs = 120_000

const isUnit = (name: ComponentName): boolean => unitNames.includes(name)

/**
 * Writes marker files on the machine and waits for their effect. The machine acts on them itself, so the change
 * completes even if this process is killed.
 * @throws HoldfastError `component-not-changed`.
 */
export async function changeMachine(
  targets: Pick<Targets, 'cloud' | 'agents'>,
  action: ComponentAction,
  change: MachineChange,
): Promise<ChangedComponent[]> {
  const { machine, own, wanted } = change
  if (action !== 'stop') return changeTogether(targets, action, change)
  const pods = wanted.filter((name) => !isUnit(name))
  const units = wanted.filter(isUnit)
  const runtime = own.find(({ component }) => component === 'containerd')
  if (pods.length > 0 && !runtime?.ready) {
    const [reason, remedy] =
      runtime?.state === 'unknown'
        ? [`it did not respond: ${runtime.why}`, 'Check that it is up and not overloaded, and try again.']
        : ['containerd is down', `Run \`holdfast component start containerd --on ${machine}\` first.`]
    const message = `Cannot stop containers on ${machine} because ${reason}`
    throw new HoldfastError('component-not-changed', message, { remedy })
  }
  // Containers stop before the services that run them.
  const ended = pods.length > 0 ? await changeTogether(targets, action, { ...change, wanted: pods }) : []
  return units.length > 0
    ? [...ended, ...(await changeTogether(targets, action, { ...change, wanted: units }))]
    : ended
}

const changeScript = `
set -e
mkdir -p "$1"
cd "$1"
rm -f $2
for name in $3; do : >"$name"; done
sync .
[ -z "$5" ] || systemctl "$4" $5`

async function changeTogether(
  targets: Pick<Targets, 'cloud' | 'agents'>,
  action: ComponentAction,
  { machine, own, stopped, wanted, withoutQuorum }: MachineChange,
): Promise<ChangedComponent[]> {
  const { mark, unmark, awaited: affected } = planChange(action, wanted, stopped)
  const blocked = stoppedBy(new Map(withoutQuorum.map((name) => [name, 'stop'])))
  const awaited = affected.filter((name) => withoutQuorum.includes(name) || !blocked.includes(name))
  // systemd does not start a unit with a stop marker, and kubelet does not start without containerd.
  const units = [...new Set([...wanted, ...unmark])].filter(isUnit)
  if (action === 'start' && units.includes('containerd')) units.push('kubelet')
  const restarts = action === 'restart'
  const marks = restarts ? mark.filter((name) => !isUnit(name)).map((name) => `${name}.restart`) : mark
  const host = await targets.cloud.host(machine)
  const words = [stoppedFolder, unmark.join(' '), marks.join(' '), action, units.join(' ')]
  await host.run(['sh', '-c', changeScript, 'sh', ...words])
  await targets.agents.followMarks(machine)

  const former = own.filter(({ component }) => restarts && awaited.includes(component))
  const until = {
    state: action === 'stop' ? ('ended' as const) : ('ready' as const),
    timeoutMs: action === 'stop' ? endTimeoutMs : readyTimeoutMs,
    not: former.flatMap(({ pid }) => pid ?? []),
    running: withoutQuorum,
  }
  const probed = await probeMachine(targets.agents, machine, awaited, { until })
  const late = probed.find(({ ms }) => ms === undefined)
  if (late) {
    const what = action === 'stop' ? 'is still running' : `is not ready${late.why ? ` (${late.why})` : ''}`
    const after = `after ${until.timeoutMs / 1000} s`
    throw new HoldfastError('component-not-changed', `${late.name} on ${machine} ${what} ${after}`, {
      remedy: `Check \`holdfast logs ${machine}\` and \`holdfast logs ${machine} --component ${late.name}\`.`,
    })
  }
  return probed.map(({ name, ready, ms = 0 }) => {
    const state = action === 'stop' ? 'stopped' : ready ? 'ready' : 'running'
    return { machine, component: name, state, afterMs: ms }
  })
}
