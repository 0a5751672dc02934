import { readUserContext } from '../../kube/api/user-kubeconfig.ts'
import { kubeconfigEntryName } from '../../state/pki/kubeconfig.ts'
import { gatherWithApplications } from './applications/read.ts'
import { hostOf } from './facts.ts'
import { type Inspection, inspectionOf, type ReportOptions } from './report.ts'
import { openSource } from './source.ts'

interface InspectOptions extends Omit<ReportOptions, 'cluster' | 'nowMs'> {
  /** The kubeconfigs, in kubectl's order. */
  files: readonly string[]
  /** Default: the current one. */
  context: string | undefined
  exec: boolean
  /** For credential plugins and proxies. */
  env: NodeJS.ProcessEnv
}

const remedy = 'Use --kubeconfig and --context to select a context where `kubectl get nodes` works.'

/**
 * Finds a cluster's single points of failure. Read-only.
 * @throws HoldfastError `kubeconfig-unusable`, or `kube-api` if the API is unreachable
 */
export async function inspectCluster(options: InspectOptions): Promise<Inspection> {
  const context = await readUserContext(options.files, options.context, remedy)
  const source = await openSource(context, options.env)
  const facts = await gatherWithApplications(source, options).finally(source.close)
  return inspectionOf(facts, {
    ...options,
    // On EKS, the cluster name is an ARN.
    cluster: context.cluster.replace(/^arn:.*\//, '').replace(new RegExp(`^${kubeconfigEntryName('')}`), ''),
    server: hostOf(context.server),
    nowMs: Date.now(),
    assumed: options.assumed.map((host) => hostOf(host) || host),
  })
}
