import type { Problem } from '../../common/errors.ts'
import { error } from '../../common/problems.ts'
import { valueAt } from '../schema-problems.ts'
import type { ClusterSpec } from '../types.ts'

/** The value that lets a pod network reach the API without a Service. */
const endpointValues: Partial<Record<string, string>> = {
  cilium: 'k8sServiceHost',
  calico: 'kubernetesServiceEndpoint',
}

/** Agents remove kube-proxy within a minute of the edit, but a chart changes only with the next update. Pure. */
export function kubeProxyChangeProblems({ spec: from }: ClusterSpec, { spec: to }: ClusterSpec): Problem[] {
  const { kind } = from.networking
  const name = endpointValues[kind]
  if (!name || from.addons.kubeProxy === false || to.addons.kubeProxy !== false) return []
  const own = from.charts?.find((chart) => chart.name === kind)
  if (valueAt(own?.values, [name]) !== undefined) return []
  return [
    error(
      'cluster.spec.addons.kubeProxy',
      `kube-proxy would be removed before ${kind} replaces it`,
      `First turn on the replacement in the values of the chart ${kind}, with \`${name}\`, and run \`holdfast update cluster --yes\`.`,
    ),
  ]
}
