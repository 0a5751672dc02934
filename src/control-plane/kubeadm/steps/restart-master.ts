import type { SshHost } from '../../../base/exec/ssh.ts'
import { isMaster } from '../../../core/plan/host-node.ts'
import type { Component } from '../../../kube/kubeadm/static-pod.ts'
import { andList } from '../../../spec/nearest.ts'
import { hasCurrentRedirect } from './balancer.ts'
import { routeApi } from './endpoint.ts'
import { transferLeadership } from './members.ts'
import { untilOthersWork, whileDrained } from './settings.ts'
import { nodesNamed, type StepContext, untilReady } from './step-context.ts'

/** Waits until the other masters are healthy. They serve the requests while `action` restarts these components. */
export async function restartMaster(
  context: StepContext,
  name: string,
  components: readonly Component[],
  action: (host: SshHost) => Promise<unknown>,
): Promise<void> {
  const observed = await untilOthersWork(context, name)
  context.progress(`restarting ${andList(components)} on ${name}`)
  for (const { node, host } of nodesNamed(context, observed, [name])) {
    const restart = async (): Promise<void> => {
      await action(host)
      await untilReady(context, host)
    }
    const hasPeers = observed.nodes.some((other) => other !== node && isMaster(other))
    if (hasPeers && node.endpointAddress && node.targets.length > 0 && !(await hasCurrentRedirect(host)))
      await routeApi(context, { node, host }, observed, { ...node, address: node.endpointAddress })
    if (hasPeers && components.includes('etcd')) await transferLeadership(context, observed, node)
    await (hasPeers ? whileDrained(context, observed, node, restart) : restart())
  }
}
