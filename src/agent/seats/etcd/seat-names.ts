import { messageOf } from '../../../base/errors.ts'
import type { Machine } from '../../../core/inventory.ts'
import type { AgentContext } from '../../context.ts'
import { etcdHostsFile, writeHosts } from '../../node/hosts-file.ts'
import { tick } from '../../tick.ts'
import { readSeats } from './claim.ts'
import type { EtcdMemberLoop } from './member.ts'

const formingPauseMs = 200
const idlePauseMs = 3_000
/** Polling is faster for this long after a machine was added or removed, or changed its address. */
const busyMs = 20_000
const busyPauseMs = 400

/**
 * Maps seats to addresses: those the cloud lists now, otherwise those in the records.
 * @returns the revisions of the records.
 * @action keep-network
 */
export async function updateHosts(context: AgentContext, machines: readonly Machine[]): Promise<string> {
  const records = await readSeats(context)
  const seats = new Map(
    records.map(({ record }) => {
      const alive = machines.find(({ id }) => id === record.machine)
      return [record.seat, alive?.address ?? record.address]
    }),
  )
  await writeHosts(context.identity.cluster, seats, etcdHostsFile)
  await writeHosts(context.identity.cluster, seats)
  return records.map(({ revision }) => revision).join()
}

export const machinesNow = (context: AgentContext): Promise<readonly Machine[]> =>
  context.listUnconfirmedMachines().catch(() => [])

/**
 * Runs often while machines come and go. A leader sends a new member its data once, using the seat's name, and an
 * outdated address costs ten seconds.
 */
export async function keepHosts(context: AgentContext, members: readonly EtcdMemberLoop[]): Promise<never> {
  let formed = false
  let known = { machines: '', seats: '' }
  let busyUntilMs = 0
  for (;;) {
    formed ||= members.every(({ votes }) => votes)
    const isIdle = formed && performance.now() > busyUntilMs
    await tick(formed ? (isIdle ? idlePauseMs : busyPauseMs) : formingPauseMs)
    const machines = await machinesNow(context)
    const addresses = machines
      .map(({ id, address }) => `${id} ${address}`)
      .sort()
      .join()
    const seats = await updateHosts(context, machines).then(
      (revisions) => {
        context.reportWaiting('names', undefined)
        return revisions
      },
      (error: unknown) => {
        context.reportWaiting('names', messageOf(error))
        return known.seats
      },
    )
    if (addresses !== known.machines) busyUntilMs = performance.now() + busyMs
    if (addresses !== known.machines || seats !== known.seats) {
      context.wake()
      for (const member of members) member.wake()
    }
    known = { machines: addresses, seats }
  }
}
