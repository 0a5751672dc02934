import { once } from 'node:events'
import { connect } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { ensureFrontDoor, freeFrontPort } from '../../../clouds/local/network/front-door.ts'
import { readFleetNetwork, writeFleetNetwork } from '../../../clouds/local/records/fleets.ts'
import { type FrontDoor, wantedDoors } from './door.ts'

/** HAProxy on this computer, which the local cloud keeps running. */
export const loopbackDoor: FrontDoor = {
  check: async () => [],
  choosePort: ({ home }, _fleet, _port, taken) => freeFrontPort(home, taken),
  async look(site, fleet) {
    const { doors: recorded = [] } = (await readFleetNetwork(site.operation.home, fleet.name)) ?? {}
    const { doors, isComplete } = await wantedDoors(site, fleet, recorded)
    const faults = await Promise.all(recorded.map(({ frontPort }) => portErrors(frontPort)))
    return { isComplete, isCurrent: isDeepStrictEqual(recorded, doors), faults: faults.flat() }
  },
  async set(site, fleet) {
    const { home } = site.operation
    const recorded = await readFleetNetwork(home, fleet.name)
    const { doors } = await wantedDoors(site, fleet, recorded?.doors ?? [])
    if (!recorded && doors.length === 0) return
    await writeFleetNetwork(home, fleet.name, { hub: fleet.hub, peers: [], ...recorded, doors })
    await ensureFrontDoor(home, fleet.name)
  },
}

function portErrors(port: number): Promise<string[]> {
  const socket = connect({ host: '127.0.0.1', port, signal: AbortSignal.timeout(3_000) })
  return once(socket, 'connect')
    .then(
      () => [],
      () => [`nothing listens on 127.0.0.1:${port}`],
    )
    .finally(() => socket.destroy())
}
