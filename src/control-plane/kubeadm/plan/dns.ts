import { type Problem, warning } from '../../../base/errors.ts'
import { type ConvertStep, nodesIn } from '../../../core/plan/convert.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { collect } from '../../../kube/api/collect.ts'
import { isReady, type Node, type Pod } from '../../../kube/api/objects.ts'
import { tolerates } from '../../../kube/drain/pods.ts'
import { dnsPodsPath, soleNodeOf } from '../../../kube/kubeadm/dns-pods.ts'
import { masterLabel, nameOf } from '../../../kube/kubeadm/nodes.ts'
import { hasEnded } from '../../../kube/kubeadm/pod-clients.ts'

type Reader = Pick<KubeApi, 'each'>

export const restartDns = '`kubectl -n kube-system rollout restart deployment coredns`'

export const readDnsPods = (api: Reader): Promise<Pod[]> =>
  collect(api, dnsPodsPath, (pod: Pod) => (hasEnded(pod) ? [] : [pod]))

/**
 * kubeadm starts both CoreDNS pods while the cluster has one node, and nothing moves them later. This adds a step that
 * does, or warns if that would need an edit to the user's Deployment.
 *
 * The step comes right before the agents start, so an interrupted command plans it again. It is never planned alone,
 * so a pod that cannot move does not keep the plan from becoming empty.
 */
export async function withDnsSpread(
  api: Reader,
  steps: ConvertStep[],
): Promise<{ steps: ConvertStep[]; problems: Problem[] }> {
  const at = steps.findIndex(({ action }) => action === 'start-agent')
  const votersAfter = steps[at]?.votersAfter ?? 0
  const pods = votersAfter > 1 ? await readDnsPods(api) : []
  const [pod, node] = [pods[0], soleNodeOf(pods)]
  if (!pod || !node) return { steps, problems: [] }
  const warn = (why: string, remedy: string) => ({
    steps,
    problems: [warning('kube-system/coredns', `CoreDNS ${why}, so DNS still depends on ${node}`, remedy)],
  })
  if (pods.length === 1)
    return warn('has one replica', 'Run `kubectl -n kube-system scale deployment coredns --replicas=2`.')
  const places = await collect(api, '/api/v1/nodes', (one: Node) =>
    admits(one, pod, steps) ? [nameOf(one)] : [],
  )
  if ([...places, ...nodesIn(steps, 'join-hosts')].every((name) => name === node))
    return warn(
      'can run on no other node',
      `Check its node selector and tolerations, then run ${restartDns}.`,
    )
  const reason = `all its pods are on ${node}; evicts one while the rest keep serving`
  const step: ConvertStep = { action: 'spread-dns', nodes: [node], where: 'CoreDNS', reason, votersAfter }
  return { steps: steps.toSpliced(at, 0, step), problems: [] }
}

/** Rules out the plain cases. The scheduler decides the rest, and the step reports the outcome. */
function admits(node: Node, { spec }: Pod, steps: readonly ConvertStep[]): boolean {
  const isPromoted = nodesIn(steps, 'start-masters').includes(nameOf(node))
  const labels: Record<string, string> = {
    ...node.metadata?.labels,
    ...(isPromoted && { [masterLabel]: '' }),
  }
  return (
    isReady(node) &&
    Object.entries(spec?.nodeSelector ?? {}).every(([key, value]) => labels[key] === value) &&
    (node.spec?.taints ?? []).every(
      (taint) => taint.effect === 'PreferNoSchedule' || tolerates(spec?.tolerations ?? [], taint),
    )
  )
}
