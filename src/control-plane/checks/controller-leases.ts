import { controllers } from '../../core/quorum/components.ts'
import { webhookPaths } from '../../kube/api/admission.ts'
import { goDurationMs } from '../../kube/api/duration.ts'
import type { Lease, Pod, WebhookConfiguration } from '../../kube/api/objects.ts'
import { flagsOf } from '../../kube/kubeadm/static-pod.ts'
import type { ApiContext } from './context.ts'

export const systemLeases = '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases'

export const mirrorPods = '/api/v1/namespaces/kube-system/pods?labelSelector=tier%3Dcontrol-plane'

/** @param pods from `mirrorPods` */
export const podsOf = (pods: readonly Pod[], controller: string): Pod[] =>
  pods.filter(({ metadata }) => metadata?.labels?.['component'] === controller)

/** Undefined without leader election, which an adopted cluster with one master may have turned off. Pure. */
export function leaseOf(
  pods: readonly Pod[],
  controller: string,
): { namespace: string; name: string; periodMs: number | undefined } | undefined {
  const flags = podsOf(pods, controller)
    .flatMap(({ spec }) => spec?.containers ?? [])
    .flatMap(({ command = [], args = [] }) => flagsOf({ command, args }))
  const flag = (wanted: string): string | undefined => flags.findLast(({ name }) => name === wanted)?.value
  if (flag('leader-elect') === 'false') return undefined
  return {
    namespace: flag('leader-elect-resource-namespace') ?? 'kube-system',
    name: flag('leader-elect-resource-name') ?? controller,
    periodMs: goDurationMs(flag('leader-elect-retry-period')),
  }
}

/** Leaders renew their Lease every second. */
const leaseMs = 10_000
/** A controller's Lease request times out after half of its renew deadline. */
export const leaseRequestMs = 3_500

/** The controllers whose Lease is not being renewed. */
export async function withoutLeader(context: ApiContext): Promise<string[]> {
  const leases = await context.objects<Lease>(systemLeases)
  return controllers.filter((name) => {
    const lease = leases.find(({ metadata }) => metadata?.name === name)
    return Date.now() - Date.parse(lease?.spec?.renewTime ?? '') > leaseMs
  })
}

/** The webhooks whose rules cover Leases. Their selectors may still exempt kube-system. */
export async function webhooksForLeases(context: ApiContext): Promise<string[]> {
  const lists = await Promise.all(webhookPaths.map((path) => context.objects<WebhookConfiguration>(path)))
  return lists
    .flat()
    .flatMap(({ webhooks = [] }) => webhooks)
    .filter(({ rules = [] }) =>
      rules.some(
        ({ apiGroups = [], resources = [] }) =>
          apiGroups.some((group) => ['coordination.k8s.io', '*'].includes(group)) &&
          resources.some((resource) => ['leases', '*', '*/*'].includes(resource)),
      ),
    )
    .map(({ name }) => name)
}
