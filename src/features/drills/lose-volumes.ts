import { HoldfastError, messageOf } from '../../base/errors.ts'
import type { Report } from '../../base/events.ts'
import { retry } from '../../base/until.ts'
import type { Cloud } from '../../clouds/cloud.ts'
import { hasGroups } from '../../clouds/cloud.ts'
import type { Volume } from '../../core/inventory.ts'

const retryMs = 50

/**
 * Deletes the volumes of a machine that was just killed, between their detachment and their attachment to the
 * successor. The successor's agent then requests new, empty ones.
 * @throws HoldfastError `volumes-not-lost` if one still exists after `timeoutMs`
 */
export async function loseVolumes(
  cloud: Cloud,
  cluster: string,
  volumes: readonly Volume[],
  report: Report,
  timeoutMs = 10_000,
): Promise<void> {
  if (!hasGroups(cloud)) throw new Error('only instance groups have volumes')
  await Promise.all(
    volumes.map(async (volume) => {
      const step = {
        where: volume.id,
        reason: 'the drill loses the volumes together with their machine',
        action: 'delete-volume',
        volume: volume.id,
      } as const
      await retry(() => cloud.carryOut(cluster, step, report), { timeoutMs, everyMs: retryMs }).catch(
        (error: unknown) => {
          throw new HoldfastError(
            'volumes-not-lost',
            `${volume.id} could not be deleted: ${messageOf(error)}`,
            {
              remedy: 'The replacement machine attached it first. Run the drill again.',
              cause: error,
            },
          )
        },
      )
    }),
  )
}
