import { messageOf } from '../../../base/errors.ts'
import type { BalancerTarget } from '../../../kube/balancer/render.ts'
import { type HeldCluster, note, type Runtime, warn } from './state.ts'

const retryMs = 2_000
const sessionsEveryMs = 1_000
/** The load balancer's key in `busy`. */
export const balancer = 'balancer'

/** Sets the masters that the load balancer uses, in the background. */
export function setTargets(runtime: Runtime, held: HeldCluster, targets: BalancerTarget[]): void {
  inBackground(runtime, held, () => held.balancerWork(() => apply(runtime, held, targets)))
}

/** Restarts the load balancer after it has died. */
export function startBalancer(runtime: Runtime, held: HeldCluster): void {
  note(runtime, held, 'the load balancer is not running; starting it')
  inBackground(runtime, held, () => ensureBalancer(runtime, held))
}

/** Moves clients away from an apiserver that hangs, once a second. */
export function closeDeadSessions(runtime: Runtime, held: HeldCluster): void {
  if ((held.notBefore.get('sessions') ?? 0) > runtime.monotonicNow()) return
  held.notBefore.set('sessions', runtime.monotonicNow() + sessionsEveryMs)
  runtime.actions.closeDeadSessions(runtime.home, held.cluster).catch((error: unknown) => {
    warn(runtime, held, `load balancer sessions: ${messageOf(error)}`)
  })
}

/** One change at a time, with a pause after a failure. */
function inBackground(runtime: Runtime, held: HeldCluster, action: () => Promise<void>): void {
  if (held.busy.has(balancer) || (held.notBefore.get(balancer) ?? 0) > runtime.monotonicNow()) return
  held.busy.set(balancer, 'starting')
  action()
    .catch((error: unknown) => {
      held.notBefore.set(balancer, runtime.monotonicNow() + retryMs)
      warn(runtime, held, `load balancer: ${messageOf(error)}`)
    })
    .finally(() => {
      held.busy.delete(balancer)
      runtime.wake()
    })
}

/** Deregisters a machine before a planned stop. A load balancer failure does not delay the stop. */
export async function removeTarget(runtime: Runtime, held: HeldCluster, id: string): Promise<void> {
  if (!held.targets?.some(({ name }) => name === id)) return
  try {
    // Determined late, because other machines may be about to stop too.
    await held.balancerWork(() => apply(runtime, held, mastersThatStay(held)))
  } catch (error) {
    warn(runtime, held, `load balancer: ${messageOf(error)}`)
  }
}

/** Starts the load balancer if necessary, with the masters that exist now. */
export function ensureBalancer(runtime: Runtime, held: HeldCluster): Promise<void> {
  return held.balancerWork(async () => {
    const targets = mastersThatStay(held)
    await runtime.actions.ensureBalancer(runtime.home, held.cluster, targets)
    const state = await runtime.actions.balancerState(runtime.home, held.cluster)
    if (!state || !held.cluster.endpoint) return
    held.balancerProcess = state.process
    held.targets = targets
  })
}

/** Stops the load balancer permanently. */
export function stopBalancer(runtime: Runtime, held: HeldCluster): Promise<void> {
  delete held.targets
  return held.balancerWork(async () => {
    delete held.targets
    delete held.balancerProcess
    await runtime.actions.stopBalancer(runtime.home, held.cluster)
  })
}

async function apply(runtime: Runtime, held: HeldCluster, targets: BalancerTarget[]): Promise<void> {
  if (!held.targets) return
  await runtime.actions.setTargets(runtime.home, held.cluster, targets)
  held.targets = targets
}

function mastersThatStay(held: HeldCluster): BalancerTarget[] {
  return [...held.machines.values()]
    .filter(({ id, role, doomed, drained, restart }) => {
      const busy = held.busy.get(id)
      const going =
        doomed !== undefined || drained || busy === 'removing' || (busy === 'stopping' && !restart)
      return role === 'master' && !going
    })
    .map(({ id, address }) => ({ name: id, address }))
}
