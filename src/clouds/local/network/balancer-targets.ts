import { readFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { ports } from '../../../base/constants.ts'
import { tryCall } from '../../../base/errors.ts'
import { writeDurably } from '../../../base/system/files.ts'
import { until } from '../../../base/until.ts'
import { closeSessions } from '../../../kube/balancer/dead-sessions.ts'
import { command, setServer, slotStates } from '../../../kube/balancer/haproxy-admin.ts'
import {
  assignSlots,
  type BalancerTarget,
  balancerTimes,
  type SlotTable,
} from '../../../kube/balancer/render.ts'

/** How long requests in flight may take before a removed master's connections are closed. */
export const drainTimeoutMs = 1_000

/** Compares with HAProxy's current state, so that an interrupted change is completed. */
export async function applyTargets(
  folders: { slots: string; socket: string },
  targets: readonly BalancerTarget[],
): Promise<void> {
  const table = assignSlots(await readSlots(folders.slots), targets)
  await writeDurably(folders.slots, JSON.stringify(table))
  const states = await slotStates(folders.socket)
  const leaving = states.filter(
    ({ slot, state, address }) => state !== 'maint' && table[slot]?.address !== address,
  )
  const busy = leaving.filter(({ state }) => state === 'up' || state === 'drain').map(({ slot }) => slot)
  if (busy.length > 0) {
    await command(
      folders.socket,
      busy.flatMap((slot) => setServer(slot, 'state drain')),
    )
    await untilIdle(folders.socket, busy, drainTimeoutMs)
  }
  if (leaving.length > 0) {
    await command(
      folders.socket,
      leaving.flatMap(({ slot }) => setServer(slot, 'state maint')),
    )
    // HAProxy retries new connections on another server within this time. Close the remaining ones only after that;
    // otherwise clients would stay connected to a machine that is powered off.
    await sleep(balancerTimes.connectTimeoutMs + 50)
    await closeSessions(folders.socket, leaving)
  }
  for (const { slot, state, address } of states) {
    const target = table[slot]
    if (!target) continue
    if (target.address === address && state === 'drain')
      await command(folders.socket, setServer(slot, 'state ready'))
    if (target.address === address && state !== 'maint') continue
    await command(folders.socket, [
      ...setServer(slot, `addr ${target.address} port ${ports.apiserver}`),
      // A server that leaves maintenance would count as up until its first check fails.
      ...setServer(slot, 'state ready'),
      ...setServer(slot, 'health down'),
    ])
  }
}

/** Waits until these slots have no connections. Returns the number left after `timeoutMs`. */
export async function untilIdle(
  socket: string,
  which: readonly string[],
  timeoutMs: number,
): Promise<number> {
  let left = 0
  await until(
    async () => {
      const states = await slotStates(socket)
      left = states
        .filter(({ slot }) => which.includes(slot))
        .reduce((sum, { sessions }) => sum + sessions, 0)
      return left === 0
    },
    { timeoutMs, everyMs: 20 },
  )
  return left
}

export async function readSlots(path: string): Promise<SlotTable> {
  const text = await readFile(path, 'utf8').catch(() => '{}')
  // If it is damaged, only names are lost. HAProxy still has the addresses, and they are set again.
  return tryCall((): SlotTable => JSON.parse(text)) ?? {}
}
