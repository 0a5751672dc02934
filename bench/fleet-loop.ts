import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { isMainThread, type MessagePort, parentPort, Worker, workerData } from 'node:worker_threads'
import { marks } from '../src/features/fleet/engine-api.ts'
import { openLoop } from '../src/features/fleet/loop/loop.ts'
import { type KubeApi, kubeApi } from '../src/kube/api/api.ts'
import { growth, type Measurement, median } from './measurement.ts'
import { startStandInFleet } from './stand-in-fleet.ts'

const [few, many] = [10, 100]
const scale = { few, many, of: 'members', unit: 'ms', atMost: many / few } as const
const apps = ['web', 'api', 'cart', 'search', 'mail']
/** As in the loop's pod. */
const pauseMs = 500
const roundsPerValue = 10
/** The loop asks about copies only on members that have answered for 30 s. */
const warmUpMs = 32_000

interface Times {
  roundMs: number[]
  processorMs: number[]
}

export const fleetLoop: Measurement = {
  name: 'fleet-loop',
  runsSource: true,
  title: `Fleet control loop with ${few} and ${many} simulated members`,
  async run({ rounds }) {
    const [small, large] = [await measure(few, rounds), await measure(many, rounds)]
    return [
      ...growth('an idle round', [small.resting.roundMs, large.resting.roundMs], scale),
      ...growth('CPU time per idle round', [small.resting.processorMs, large.resting.processorMs], scale),
      ...growth('a round during a drain', [small.moving.roundMs, large.moving.roundMs], scale),
      ...growth(
        'CPU time per round during a drain',
        [small.moving.processorMs, large.moving.processorMs],
        scale,
      ),
    ]
  },
}

/** The servers have a thread of their own, so that their CPU time does not count. */
async function measure(members: number, values: number): Promise<{ resting: Times; moving: Times }> {
  const servers = new Worker(import.meta.filename, { workerData: members })
  const hub = kubeApi((await once(servers, 'message'))[0])
  const send = (order: Order): Promise<unknown[]> => {
    servers.postMessage(order)
    return once(servers, 'message')
  }
  const round = openLoop({ fleet: 'bench', downAfterMs: 15_000, log: () => {} })
  try {
    await time(round, hub, Math.ceil(warmUpMs / pauseMs / roundsPerValue))
    const resting = await time(round, hub, values)
    await send('drain')
    const moving = await time(round, hub, values)
    const [asked] = await send('count')
    if (Number(asked) < values * roundsPerValue * apps.length * (members - 1))
      throw new Error('the loop did not ask about every copy in every round; is the host overloaded?')
    return { resting, moving }
  } finally {
    // Without members, the loop stops its probes.
    await send('empty')
    await round(hub)
    hub.close()
    await servers.terminate()
  }
}

async function time(round: (hub: KubeApi) => Promise<void>, hub: KubeApi, values: number): Promise<Times> {
  const times: Times = { roundMs: [], processorMs: [] }
  for (let value = 0; value < values; value += 1) {
    const before = process.threadCpuUsage()
    const each: number[] = []
    while (each.length < roundsPerValue) {
      const beganMs = performance.now()
      await round(hub)
      each.push(performance.now() - beganMs)
      await sleep(pauseMs)
    }
    const { user, system } = process.threadCpuUsage(before)
    times.roundMs.push(median(each))
    times.processorMs.push((user + system) / 1000 / roundsPerValue)
  }
  return times
}

type Order = 'drain' | 'count' | 'empty'

/** Every application is on every member. No copy is ready, so a drain never ends and each round asks about all of them. */
async function serve(port: MessagePort, count: number): Promise<void> {
  const names = Array.from({ length: count }, (_, index) => `member-${index}`).sort()
  const fleet = await startStandInFleet(names)
  for (const app of apps) fleet.apps.set(app, { wanted: count, selected: names, held: names })
  port.on('message', (order: Order) => {
    const members = [...fleet.members.values()]
    if (order === 'empty') fleet.members.clear()
    if (order === 'drain') {
      Object.assign(members[0]?.annotations ?? {}, { [marks.drained]: 'true' })
      for (const app of fleet.apps.values()) app.selected = names.slice(1)
    }
    port.postMessage(members.reduce((sum, { looks }) => sum + looks, 0))
  })
  port.postMessage(fleet.hub)
}

if (!isMainThread && parentPort) await serve(parentPort, workerData)
