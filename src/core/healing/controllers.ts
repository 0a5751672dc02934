import type { HealingNote } from './leadership.ts'
import type { PowerHost } from './power-watch.ts'

/**
 * Which controllers can be believed when they say "off".
 *
 * A VM that is cloned or restored gets a new ID, and the declared one then names a machine that is always off. So each
 * controller is also asked while its host works, and counts only for the boot during which it said "on".
 */

/** For each host, the boot during which its controller said "on". */
export type Confirmations = ReadonlyMap<string, string>

/** Rarely, because some controllers lock an account after a few wrong passwords. */
const askEveryMs = { working: 60 * 60_000, failing: 10 * 60_000 }

export const isConfirmed = (confirmed: Confirmations, { name, boot }: PowerHost): boolean =>
  confirmed.get(name) === boot

const isContradicted = ({ reading, answers }: PowerHost): boolean => reading?.state === 'off' && answers

/** The same object if nothing has changed. */
export function confirmControllers(before: Confirmations, hosts: readonly PowerHost[]): Confirmations {
  const confirmed = hosts.filter(
    (host) =>
      host.hasControl && !isContradicted(host) && (host.reading?.state === 'on' || isConfirmed(before, host)),
  )
  const isSame = confirmed.length === before.size && confirmed.every((host) => isConfirmed(before, host))
  return isSame ? before : new Map(confirmed.map(({ name, boot }) => [name, boot]))
}

const isWorking = ({ hasControl, node }: PowerHost): boolean => hasControl && node === 'reporting'

/** Whether the controller of a host that works is due to be asked. */
export function isCheckDue(host: PowerHost): boolean {
  const { reading, isCalling } = host
  const everyMs = reading?.state === 'on' ? askEveryMs.working : askEveryMs.failing
  return isWorking(host) && !isCalling && (!reading || reading.ageMs >= everyMs)
}

/** Says in time that a controller would be of no use. */
export function controllerNote(host: PowerHost): HealingNote[] {
  const { name, reading } = host
  if (!isWorking(host)) return []
  if (reading?.state === 'unknown')
    return [{ host: name, text: `its controller does not work: ${reading.reason}` }]
  const text = 'it works, but its controller says that it is off. Correct its `power` in the declaration'
  return isContradicted(host) ? [{ host: name, text, needsOperator: true }] : []
}
