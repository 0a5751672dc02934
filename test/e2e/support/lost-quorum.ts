import { silent } from '../../../src/base/events.ts'
import { loseVolumes } from '../../../src/features/drills/episode.ts'
import type { Target } from './client.ts'
import { cloud, inventory, leads, machinesOf } from './machines.ts'
import { clusterName } from './place.ts'
import { defined } from './wait.ts'
import { type Kept, startWriter } from './writer.ts'

/** Loses all masters but one at the same moment, with their volumes, while a client writes. */
export async function loseQuorum(target: Target): Promise<Kept> {
  const masters = await machinesOf('master')
  const led = await Promise.all(masters.map((machine) => leads(machine, 'main')))
  // It has everything that was acknowledged, and its last entries may not be marked as committed yet.
  const survivor = defined(masters[led.indexOf(true)], 'leader')
  const { volumes } = await inventory()
  const writer = await startWriter(target)
  while (writer.acknowledged() < 30) await new Promise((resolve) => setTimeout(resolve, 100))
  const kill = async (id: string): Promise<void> => {
    await cloud().power(id, 'kill')
    const own = volumes.filter(({ attachedTo }) => attachedTo === id)
    await loseVolumes(cloud(), clusterName, own, silent)
  }
  await Promise.all(masters.filter(({ id }) => id !== survivor.id).map(({ id }) => kill(id)))
  return writer.stop({ keep: true })
}
