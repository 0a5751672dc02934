import { messageOf } from '../../base/errors.ts'
import { adminConf, kubeletConf } from '../context.ts'
import type { InstanceProvider } from '../instance-provider.ts'
import { ownApi } from '../node/own-api.ts'
import { collectGarbage } from '../program.ts'
import { provenMachines } from '../proven-machines.ts'
import type { WorkloadsContext, WorkloadsExtras } from './context.ts'
import { nodeLosses, releaseDeadNodes } from './dead-nodes.ts'
import { linkToAgent } from './link.ts'
import { enforceNetworkPolicies } from './network-policies.ts'
import type { Orders, Report } from './protocol.ts'

/** A list can leave 10 MB of garbage within a second. */
const garbageCollection = { maxBytes: 100e6, checkEveryMs: 200 }

type MachineList = Pick<InstanceProvider, 'machines'>

interface Parts {
  follow(orders: Orders): void
  stopCoordinating(): void
  losses(): Report['losses']
}

/**
 * Runs the workloads process: everything on a machine that reads users' objects. Its memory grows with the cluster, so
 * it is separate from the agent, and only the replacement of an unhealthy machine waits for it. It keeps enforcing
 * policies while the agent is down.
 */
export function runWorkloads(
  open: () => Promise<MachineList>,
  extras: WorkloadsExtras,
  print: (line: string) => void,
): void {
  collectGarbage(garbageCollection)
  let parts: Parts | undefined
  const reportWaiting = linkToAgent({
    print,
    onOrders(orders) {
      parts ??= startParts(orders)
      parts.follow(orders)
    },
    losses: () => parts?.losses(),
    onSilence: () => parts?.stopCoordinating(),
  })

  function startParts(first: Orders): Parts {
    const { identity, cluster } = first
    print(`workloads process on ${identity.machineId}`)
    let orders = first
    let term: AbortController | undefined
    const context: WorkloadsContext = {
      identity,
      cluster,
      reportWaiting,
      machines: provenMachines(machinesOf(open), identity.machineId),
      declared() {
        if (!orders.declared) throw new Error('the agent cannot read the cluster spec')
        return orders.declared
      },
    }
    const api = ownApi(identity.role === 'master' ? adminConf : kubeletConf)
    enforceNetworkPolicies(context, api)
    const release = releaseDeadNodes(api, (reason) => reportWaiting('pods of dead nodes', reason))
    const losses = nodeLosses(api)
    void extras.serveNode?.(context, api)

    function stopCoordinating(): void {
      term?.abort()
      term = undefined
    }

    return {
      stopCoordinating,
      losses: losses.answers,
      follow(next) {
        orders = next
        release(next.deadNodes ?? [])
        losses.ask(next.brokenNodes ?? [])
        if (!next.coordinates) return stopCoordinating()
        if (term) return
        term = new AbortController()
        extras.runAddons(context, api, term.signal).catch((error: unknown) => {
          reportWaiting('add-ons', messageOf(error))
          stopCoordinating()
        })
      },
    }
  }
}

/** Opens the cloud on first use. */
function machinesOf(open: () => Promise<MachineList>): InstanceProvider['machines'] {
  let cloud: MachineList | undefined
  return async () => {
    cloud ??= await open()
    return cloud.machines()
  }
}
