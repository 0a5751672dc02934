import { stat } from 'node:fs/promises'
import type { KubeApi } from '../controlplane/api.ts'
import { fromKubeconfig } from '../controlplane/api.ts'
import type { AgentContext } from './context.ts'
import { enforceNetworkPolicies } from './network-policies.ts'
import { type Node, watchNodes } from './node-watch.ts'
import type { Objects } from './object-watch.ts'
import { keepPodNetwork } from './pod-network.ts'

/**
 * What masters and workers both do once they are nodes: watch the nodes, keep the pod network up to date, enforce
 * NetworkPolicies, and hold addresses of Services.
 */
export function keepOwnNode(
  context: AgentContext,
  kubeconfig: string,
): { api: () => Promise<KubeApi>; nodes: () => Objects<Node> | undefined } {
  let made: { client: KubeApi; mtimeMs: number } | undefined
  const api = async (): Promise<KubeApi> => {
    // A client reads the certificate when it is created, so a renewed one needs a new client.
    const { mtimeMs } = await stat(kubeconfig)
    if (made?.mtimeMs !== mtimeMs) {
      made = { client: await fromKubeconfig(kubeconfig, { timeoutMs: 5_000 }), mtimeMs }
    }
    return made.client
  }
  const network = { nudge: () => {} }
  const policies = { nudge: () => {} }
  const nodes = watchNodes(
    api,
    () => {
      network.nudge()
      policies.nudge()
    },
    (reason) => context.say('nodes', reason),
  )
  const known = () => nodes() ?? new Map<string, Node>()
  network.nudge = keepPodNetwork(context, known).nudge
  policies.nudge = enforceNetworkPolicies(context, api, known).nudge
  void context.extras.carryAddresses?.(context, api, known)
  return { api, nodes }
}
