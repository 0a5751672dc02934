import { existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Gate } from '../../../../agent/actions/gate.ts'
import { command } from '../../../../agent/command.ts'
import { reportWaiting } from '../../../../agent/program.ts'
import { healingNotes } from '../../../../agent/repair/notes.ts'
import type { HealingNote } from '../../../../core/healing/leadership.ts'
import { healingOf } from '../../../../spec/healing.ts'
import { mastersAmong } from '../../../../spec/host-roles.ts'
import type { ClusterSpec, Role } from '../../../../spec/types.ts'
import { agentUnit, manifestPlaces, spareManifests } from '../../host/paths.ts'
import type { AgentSettings } from '../../host/settings.ts'
import { ownDependencies, powerKeeper } from '../fencing/fencing.ts'
import { powerUndoer } from '../fencing/fencing-undo.ts'
import { readMemory } from '../master/data-disk.ts'
import { ownKeys } from '../master/etcd.ts'
import type { CatchUp } from '../settings/catch-up.ts'
import { type Healer, healer } from './healing.ts'
import { thisHost } from './this-host.ts'

/** Time for the agent to flush its events. */
const lastEventsMs = 2_000

export interface PoolTasks {
  healer: Healer
  controlPower(): Promise<void>
  heal(): Promise<void>
  followRole(): Promise<void>
  isStray(): Promise<boolean>
}

/** A spare has the settings of a master, and the duties of a worker. */
export const presentRole = ({ role, pool }: AgentSettings): Role =>
  pool && (existsSync(spareManifests) || !manifestPlaces('kube-apiserver').some(existsSync)) ? 'node' : role

/** Undefined unless healing is on and this host is a master or a spare. */
export function poolTasks(
  settings: AgentSettings,
  { spec }: ClusterSpec,
  catchUp: CatchUp,
  gate: Gate,
): PoolTasks | undefined {
  const { node: self, pool = [] } = settings
  const healing = healingOf(spec)
  if (!healing?.isEnabled || !pool.some(({ name }) => name === self)) return undefined
  const hosts = spec.hosts ?? []
  const zone = hosts.find(({ name }) => name === self)?.zone
  const own = healer(
    { ...healing, self, pool, masters: mastersAmong(hosts).length },
    { ...thisHost(gate, self, pool, zone), catchUp },
  )
  const [show, role] = [healingNotes(reportWaiting), presentRole(settings)]
  const power = ownDependencies(gate)
  const [keepPower, undoPower] = [
    powerKeeper(settings, ownKeys, power),
    powerUndoer(settings, ownKeys, power),
  ]
  let powerNotes: HealingNote[] = []
  async function controlPower(): Promise<void> {
    try {
      powerNotes = [...(await keepPower(own.leadership())), ...(await undoPower(own.isLeaderless()))]
    } catch (error) {
      powerNotes = []
      throw error
    }
  }
  const heal = () => own.tick().finally(() => show([...own.notes(), ...powerNotes]))
  // The agent restarts to pick up the duties of its new role.
  async function followRole(): Promise<void> {
    if (own.isBusy() || presentRole(settings) === role) return
    await sleep(lastEventsMs)
    if (!own.isBusy()) await restartAgent()
  }
  // Without its certificates, the agent observes nothing.
  const isStray = async (): Promise<boolean> => own.isStray() ?? (await readMemory())?.isSpare ?? false
  return { healer: own, controlPower, heal, followRole, isStray }
}

/** @action keep-files */
const restartAgent = (): Promise<unknown> => command('systemctl', ['try-restart', '--no-block', agentUnit])
