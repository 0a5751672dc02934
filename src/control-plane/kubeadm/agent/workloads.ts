import { writeFile } from 'node:fs/promises'
import { announceAddresses } from '../../../agent/addons/load-balancer/announce.ts'
import { loadBalancer } from '../../../agent/addons/load-balancer/load-balancer.ts'
import { metricsServer } from '../../../agent/addons/metrics-server/metrics-server.ts'
import { runAddons } from '../../../agent/addons/run.ts'
import { keepClaimFolders, nodeStorage } from '../../../agent/addons/storage/node-storage.ts'
import { networkOf, watchNodes } from '../../../agent/node/node-watch.ts'
import { ownApi } from '../../../agent/node/own-api.ts'
import { ownNetwork } from '../../../agent/node/own-network.ts'
import { print } from '../../../agent/program.ts'
import type { WorkloadsContext } from '../../../agent/workloads/context.ts'
import { runWorkloads } from '../../../agent/workloads/run.ts'
import { messageOf } from '../../../base/errors.ts'
import { until } from '../../../base/until.ts'
import type { Machine } from '../../../core/inventory.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { formatIpv4, tryRange } from '../../../spec/cidr.ts'
import { hostsZone } from '../../../spec/types.ts'

function declaredAddresses({ cluster }: WorkloadsContext): string[] {
  const { first, last } = tryRange(cluster.spec.networking.loadBalancerCidr ?? '') ?? { first: 1, last: 0 }
  return Array.from({ length: last - first + 1 }, (_, index) => formatIpv4(first + index))
}

const addons = [nodeStorage, loadBalancer(declaredAddresses), metricsServer({ verifiesKubelets: false })]

/** There is no cloud to report which hosts are up, so every node counts, and Ready nodes are preferred. */
async function nodesAsMachines(): Promise<{ machines(): Promise<Machine[]> }> {
  const ignore = (): void => {}
  const nodes = watchNodes(ownApi(inKubernetes('kubelet.conf')), ignore, ignore)
  return {
    async machines() {
      const known = await until(nodes, { timeoutMs: 10_000, everyMs: 100 })
      if (!known) throw new Error('cannot list nodes')
      const common = { group: '', role: 'node', zone: hostsZone, state: 'running', bootedAt: '' } as const
      return [...known.values()].map(networkOf).map(({ name, address }) => ({ ...common, id: name, address }))
    },
  }
}

/** @action keep-network */
async function serveNode(context: WorkloadsContext, api: () => Promise<KubeApi>): Promise<void> {
  const { reportWaiting, identity, cluster } = context
  if (cluster.spec.addons.storage)
    keepClaimFolders({ context, api, reportWaiting, signal: new AbortController().signal })
  try {
    // Lets the kernel announce an address that has moved here.
    if (cluster.spec.addons.loadBalancer)
      await writeFile(`/proc/sys/net/ipv4/conf/${ownNetwork(identity.address).device}/arp_notify`, '1')
  } catch (error) {
    reportWaiting('announcing addresses', messageOf(error))
  }
  // This runs even if the add-on is disabled, to remove the addresses that it assigned.
  await announceAddresses(context, api)
}

export const runHostWorkloads = (): void =>
  runWorkloads(nodesAsMachines, { runAddons: (...duty) => runAddons(addons, ...duty), serveNode }, print)
