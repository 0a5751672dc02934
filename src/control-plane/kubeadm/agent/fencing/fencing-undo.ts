import { messageOf } from '../../../../base/errors.ts'
import type { HealingNote } from '../../../../core/healing/leadership.ts'
import { mayBeOff } from '../../../../core/healing/power.ts'
import { fenceTimeoutMs } from '../../../../core/healing/power-watch.ts'
import type { EtcdClient } from '../../../../kube/etcd/client.ts'
import { switchPower } from '../../fencing/fence-agent.ts'
import { listPowerNodes, type PowerNode, readPowerNode } from '../../fencing/nodes.ts'
import { powerKey, powerRecordFormat } from '../../fencing/record.ts'
import type { AgentSettings } from '../../host/settings.ts'
import { changeTaint, type PowerDependencies } from './fencing.ts'

/**
 * Reverts half-finished fencing when there is no leader to continue it. A master that Holdfast powered off may be the
 * one needed to regain quorum. So once the last leader's calls have timed out, every master powers such hosts on, based
 * on its local member's copy of the record. That copy may be stale, so workers are skipped: an operator may have
 * cordoned them since.
 * @returns one round, which must not overlap the next
 * @action fence-host
 */
export function powerUndoer(
  { node, pool = [] }: AgentSettings,
  etcd: Pick<EtcdClient, 'get'>,
  dependencies: PowerDependencies,
): (isLeaderless: boolean) => Promise<HealingNote[]> {
  const { host, api, controls, nowMs, recordEvent } = dependencies
  let last = { atMs: nowMs(), notes: [] as HealingNote[] }
  /** Each host is powered on once per record revision, because an operator may power it off again. */
  const switched = new Map<string, number>()

  async function undo(): Promise<HealingNote[]> {
    // A spare has no member, and a master's may be down. Then another master has to do this.
    const stored = await etcd.get(powerKey, { serializable: true }).catch(() => undefined)
    if (!stored) return []
    const { hosts: entries } = powerRecordFormat.parse(stored.value, powerKey)
    const notes: HealingNote[] = []
    for (const [name, control] of await controls()) {
      if (!pool.some((one) => one.name === name)) continue
      if (name === node || !mayBeOff(entries[name]) || switched.get(name) === stored.modRevision) continue
      try {
        await switchPower(host, control, 'on')
        switched.set(name, stored.modRevision)
        recordEvent('HostSwitchedOn', `powered on ${name}: there is no leader to finish its restart`, name)
      } catch (error) {
        notes.push({ host: name, text: `it may be off, and could not be powered on: ${messageOf(error)}` })
      }
    }
    // Without quorum the API is down, unless an administrator has restored a cluster that no agent follows yet.
    const nodes = await api()
      .then(listPowerNodes)
      .catch(() => [])
    return [...notes, ...(await restoreReporting(dependencies, nodes))]
  }

  return async (isLeaderless) => {
    if (!isLeaderless) last = { atMs: nowMs(), notes: [] }
    else if (nowMs() - last.atMs >= fenceTimeoutMs) last = { notes: await undo(), atMs: nowMs() }
    return last.notes
  }
}

async function restoreReporting(
  dependencies: PowerDependencies,
  nodes: readonly PowerNode[],
): Promise<HealingNote[]> {
  const notes: HealingNote[] = []
  for (const { name, node, taint } of nodes)
    if (node === 'reporting' && taint === 'ours')
      notes.push(...(await changeTaint(dependencies, name, false)))
  return notes
}

/**
 * Removes Holdfast's taint from fenced hosts that come back after healing was disabled. A host is recorded before it is
 * tainted, so no other Node is read.
 * @throws Error if a taint could not be removed
 * @action fence-host
 */
export async function restoreFencedHosts(
  etcd: Pick<EtcdClient, 'get'>,
  dependencies: PowerDependencies,
): Promise<void> {
  // Other parts report an etcd member or an apiserver that is down.
  const stored = await etcd.get(powerKey).catch(() => undefined)
  const names = Object.keys(stored ? powerRecordFormat.parse(stored.value, powerKey).hosts : {})
  const read = async (name: string): Promise<PowerNode> => readPowerNode(await dependencies.api(), name)
  const nodes = await Promise.all(names.map((name) => read(name).catch(() => [])))
  const notes = await restoreReporting(dependencies, nodes.flat())
  if (notes.length > 0) throw new Error(notes.map(({ host, text }) => `${host}: ${text}`).join('; '))
}
