import { succeeds } from '../../base/errors.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { collect } from '../../kube/api/collect.ts'
import type { Node } from '../../kube/api/objects.ts'
import { cordon } from '../../kube/drain/cordon.ts'
import { nodePath } from '../../kube/kubeadm/nodes.ts'
import { toSmokeTestNode } from '../../kube/smoke-test/nodes.ts'

/**
 * Cordons these nodes, but never the last one that takes pods, because even a fix could not be deployed then.
 * @returns those that are cordoned now
 */
export async function cordonUnlessLast(api: KubeApi, names: readonly string[]): Promise<string[]> {
  const all = await collect(api, '/api/v1/nodes', (node: Node) => [toSmokeTestNode(node)])
  const held: string[] = []
  for (const { name, leftOut, taints } of all.filter((node) => names.includes(node.name))) {
    const others = all.filter((other) => !other.leftOut && other.name !== name && !held.includes(other.name))
    const isLast = !leftOut && !others.some((other) => taints.length > 0 || other.taints.length === 0)
    if (!isLast && (await succeeds(api.get<Node>(nodePath(name)).then((node) => cordon(api, node)))))
      held.push(name)
  }
  return held
}
