import type { ListedMachine } from '../operations/cluster/lists.ts'
import { describeWaiting, inUnits, stoppedOnPurpose } from '../state/store/heartbeats.ts'

export const machineHeadings = ['name', 'role', 'zone', 'address', 'state', 'age']

/** One row of `get machines`, for a terminal with 80 columns. */
export const machineRow = (machine: ListedMachine, nowMs: number): string[] => [
  machine.id,
  machine.isSpare ? 'spare' : machine.role,
  machine.zone,
  machine.address,
  machine.state,
  // An unreachable host has a boot time of 0.
  Date.parse(machine.bootedAt) > 0 ? inUnits(nowMs - Date.parse(machine.bootedAt)) : '-',
]

/** Notes below the table, too long for a column: what machines are waiting for, their repairs, and their drift. */
export const notesOnMachines = (machines: readonly ListedMachine[], nowMs: number): string =>
  machines
    .flatMap(({ id, heartbeat, differences, repair }) => {
      const words = describeWaiting(heartbeat, nowMs)
      const stopped = stoppedOnPurpose(heartbeat)
      return [
        ...(stopped.length > 0 ? [`Stopped on purpose on ${id}: ${stopped.join(', ')}\n`] : []),
        ...(words ? [`${id} is waiting for ${words}\n`] : []),
        ...(repair ? [`Repair of ${id}: ${repair}\n`] : []),
        ...(differences ? [`${id} differs from its group: ${differences.join(', ')}\n`] : []),
      ]
    })
    .join('')
