import { mapLimit } from '../../base/pool.ts'
import type { Pod } from '../../kube/api/objects.ts'
import { type ApiService, condition, isTrue, type Namespace } from '../../kube/api/objects.ts'
import { whyStuck } from '../../kube/smoke-test/causes.ts'
import { shortenMessage } from '../../kube/smoke-test/findings.ts'
import { pathOf } from '../../kube/smoke-test/namespaces.ts'
import { unhealthyConditions } from '../../kube/smoke-test/nodes.ts'
import { truncated } from '../../spec/nearest.ts'
import { type ApiCheck, type CheckOutcome, passed, warned } from './check.ts'

/** Problems that Kubernetes itself reports. These only warn: the smoke test shows whether they affect workloads. */

const maxNamed = 10
const maxConcurrentRequests = 4
/** Pods may take minutes to terminate. */
const stuckAfterMs = { withPods: 5 * 60_000, withoutPods: 30_000 }

function warnOf(problems: readonly string[], summary: string): CheckOutcome {
  if (problems.length === 0) return passed(summary)
  return warned(truncated(problems, maxNamed).join('; '))
}

export const nodeConditions: ApiCheck = {
  name: 'node-conditions',
  title: 'Node conditions are healthy',
  async run(context) {
    const nodes = await context.nodes()
    const found = nodes.flatMap((node) =>
      unhealthyConditions(node).map((text) => ({ text: shortenMessage(text), node: node.metadata?.name })),
    )
    const problems = [...Map.groupBy(found, ({ text }) => text)].map(
      ([text, same]) => `${same.map(({ node }) => node).join(', ')}: ${text}`,
    )
    return warnOf(problems, `${nodes.length} nodes`)
  },
}

export const apiServices: ApiCheck = {
  name: 'api-services',
  title: 'Every APIService is available',
  async run(context) {
    const all = await context.objects<ApiService>('/apis/apiregistration.k8s.io/v1/apiservices')
    const problems = all
      .filter((one) => !isTrue(one, 'Available'))
      .map((one) => {
        const { reason = 'it has no status yet', message } = condition(one, 'Available') ?? {}
        return shortenMessage(`${one.metadata?.name}: ${reason}${message ? `: ${message}` : ''}`)
      })
    return warnOf(problems, `${all.length} available`)
  },
}

const terminatingMs = ({ metadata }: Namespace): number =>
  Date.now() - Date.parse(metadata?.deletionTimestamp ?? '')

/** Kubernetes deletes the pods first, and may not set a condition until they are gone. */
function reasonsOf(namespace: Namespace, pods: readonly Pod[]): string[] {
  if (pods.length === 0) return [whyStuck(namespace)]
  if (terminatingMs(namespace) <= stuckAfterMs.withPods) return []
  const names = pods.map(
    ({ metadata, spec }) =>
      `${metadata?.name} (${metadata?.finalizers?.join(', ') ?? `on ${spec?.nodeName}`})`,
  )
  return [
    shortenMessage(`namespace ${namespace.metadata?.name} is stuck on terminating pods: ${names.join(', ')}`),
  ]
}

export const noStuckNamespaces: ApiCheck = {
  name: 'namespaces',
  title: 'No namespace is stuck in Terminating',
  async run(context) {
    const slow = (await context.objects<Namespace>('/api/v1/namespaces')).filter(
      (one) => terminatingMs(one) > stuckAfterMs.withoutPods,
    )
    const reasons = await mapLimit(slow, maxConcurrentRequests, async (one) =>
      reasonsOf(one, await context.objects<Pod>(`${pathOf(one)}/pods`)),
    )
    return warnOf(reasons.flat(), 'none')
  },
}
