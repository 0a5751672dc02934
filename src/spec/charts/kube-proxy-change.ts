import type { Problem } from '../../base/errors.ts'
import { error } from '../../base/problems.ts'
import { andList } from '../nearest.ts'
import { valueAt } from '../schema-problems.ts'
import type { ClusterSpec } from '../types.ts'

/** The values that turn on a pod network's replacement, and let it reach the API without a Service. */
const neededValues: Partial<Record<string, readonly { path: string; is?: string }[]>> = {
  cilium: [
    { path: 'kubeProxyReplacement', is: 'true' },
    { path: 'k8sServiceHost' },
    { path: 'k8sServicePort' },
  ],
  calico: [
    { path: 'installation.calicoNetwork.linuxDataplane', is: 'BPF' },
    { path: 'kubernetesServiceEndpoint.host' },
  ],
}

/** Agents remove kube-proxy within a minute of the edit, but a chart changes only with the next update. Pure. */
export function kubeProxyChangeProblems({ spec: from }: ClusterSpec, { spec: to }: ClusterSpec): Problem[] {
  const { kind } = from.networking
  if (from.addons.kubeProxy === false || to.addons.kubeProxy !== false) return []
  const own = from.charts?.find((chart) => chart.name === kind)
  const missing = (neededValues[kind] ?? []).flatMap(({ path, is }) => {
    const value = valueAt(own?.values, path.split('.'))
    if (is === undefined) return value ? [] : path
    return String(value) === is ? [] : `${path}: ${is}`
  })
  if (missing.length === 0) return []
  return [
    error(
      'cluster.spec.addons.kubeProxy',
      `kube-proxy would be removed before ${kind} replaces it`,
      `First set ${andList(missing)} in \`values\` of the chart ${kind}, and run \`holdfast update cluster --yes\`.`,
    ),
  ]
}
