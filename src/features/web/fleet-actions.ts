import { z } from 'zod'
import { messageOf } from '../../base/errors.ts'
import { asStep, type Progress } from '../../base/events.ts'
import { until } from '../../base/until.ts'
import type { Operation } from '../../operations/operation.ts'
import { setDrained } from '../fleet/operations/members.ts'
import { observeHealth } from '../fleet/operations/status.ts'
import type { Task } from './jobs.ts'
import type { FleetAction } from './status/status.ts'

/** The operations behind a fleet's buttons. */

export const fleetActionSchema = z.object({
  kind: z.enum(['drain', 'undrain']),
  member: z.string().min(1).max(253),
}) satisfies z.ZodType<FleetAction>

/** As long as the commands wait. */
const servingWithinMs = 300_000

export const fleetTask = (fleet: string, { kind, member }: FleetAction): Task => ({
  title: `${kind === 'drain' ? 'Drain' : 'Undrain'} ${member}`,
  async run(operation) {
    await setDrained(operation, fleet, member, kind === 'drain')
    await asStep(operation.report, 'wait', 'Wait until the applications serve', (progress) =>
      untilServing(operation, fleet, progress),
    )
    return 'done'
  },
})

async function untilServing(operation: Operation, fleet: string, progress: Progress): Promise<void> {
  async function serves(isLast: boolean): Promise<boolean> {
    if (operation.stop.aborted)
      throw new Error('Stopped waiting. The change is stored, and the hub carries it out.')
    // A cluster may go down during an observation.
    const [problem] = await observeHealth(operation, fleet).then(
      ({ apps }) => apps.flatMap(({ name, faults }) => faults.map((one) => `${name}: ${one}`)),
      (error: unknown) => [messageOf(error)],
    )
    if (problem === undefined) return true
    if (isLast)
      throw new Error(`The change is stored, but the applications do not serve as declared. ${problem}`)
    progress(problem)
    return false
  }
  await until(serves, { timeoutMs: servingWithinMs, everyMs: 1_000, wakeOn: operation.stop })
}
