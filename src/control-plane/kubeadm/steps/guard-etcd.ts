import { isMaster } from '../../../core/plan/host-node.ts'
import { takesAllAddresses } from './balancer.ts'
import { routeApi } from './endpoint.ts'
import { handOver } from './members.ts'
import { untilOthersWork, whileDrained } from './settings.ts'
import { hostsNamed, nodesNamed, type StepContext, untilReady } from './step-context.ts'

/** Keeps members that lose their data from starting, and from founding an empty cluster. */
export async function guardEtcd(context: StepContext, names: readonly string[]): Promise<void> {
  await Promise.all(hostsNamed(context, names).map(({ host }) => context.agents.run(host, 'guard-etcd')))
  for (const { node } of nodesNamed(context, await context.observe(), names))
    if (node.canFoundEtcd) await restartMember(context, node.name, 'forbid-founding')
}

/** Gives these masters the manifest of etcd that they had before `guardEtcd`. */
export async function restoreEtcd(context: StepContext, names: readonly string[]): Promise<void> {
  for (const name of names) await restartMember(context, name, 'restore-etcd-manifest')
}

/** Other masters take the requests meanwhile. */
async function restartMember(
  context: StepContext,
  name: string,
  task: 'forbid-founding' | 'restore-etcd-manifest',
): Promise<void> {
  const observed = await untilOthersWork(context, name)
  context.progress(`etcd and the apiserver restart on ${name}`)
  for (const { node, host } of nodesNamed(context, observed, [name])) {
    const restart = async (): Promise<void> => {
      await context.agents.run(host, task)
      await untilReady(context, host)
    }
    const hasPeers = observed.nodes.some((other) => other !== node && isMaster(other))
    if (hasPeers && node.endpointAddress && node.targets.length > 0 && !(await takesAllAddresses(host)))
      await routeApi(context, { node, host }, observed, { ...node, address: node.endpointAddress })
    if (hasPeers) await handOver(context, observed, node)
    await (hasPeers ? whileDrained(context, observed, node, restart) : restart())
  }
}
