import { hostsAtOnce, mapLimit } from '../../base/pool.ts'
import { type ComponentName, isComponent, stoppedBy } from '../../core/quorum/components.ts'
import { stoppedOnPurpose } from '../../state/store/heartbeats.ts'
import { type CheckOutcome, failed } from './check.ts'
import type { ApiContext } from './context.ts'

/** A node cannot post its status without these. On a master, kubelet talks to the local apiserver. */
export const reporting: readonly ComponentName[] = ['containerd', 'kubelet', 'kube-apiserver']

/** By machine: the components that an operator stopped, if that takes down one of `components`. */
export type Stopped = ReadonlyMap<string, readonly ComponentName[]>

export async function stoppedMachines(
  context: ApiContext,
  components: readonly ComponentName[],
): Promise<Stopped> {
  const { machines } = await context.inventory()
  const isCause = (name: ComponentName): boolean =>
    stoppedBy(new Map([[name, 'stop']])).some((off) => components.includes(off))
  const found = await mapLimit(machines, hostsAtOnce, async ({ id }) => {
    const marked = stoppedOnPurpose(await context.heartbeat(id)).filter(isComponent)
    return [id, marked.filter(isCause)] as const
  })
  return new Map(found.filter(([, causes]) => causes.length > 0))
}

/** Deliberately stopped components fail a check too, but commands can tolerate that. */
export function withStopped(outcome: CheckOutcome, stopped: Stopped): CheckOutcome {
  if (stopped.size === 0) return outcome
  const named = [...stopped].map(
    ([machine, names]) => `; stopped on purpose on ${machine}: ${names.join(', ')}`,
  )
  const reason = `${outcome.reason}${named.join('')}`
  return failed(reason, outcome.ok ? 'stopped' : outcome.cause)
}
