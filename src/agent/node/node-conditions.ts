import { type ComponentName, isComponent } from '../../core/quorum/components.ts'
import type { Node } from '../../kube/api/objects.ts'

type NodeCondition = NonNullable<NonNullable<Node['status']>['conditions']>[number]
type Conditions = readonly NodeCondition[] | undefined

/** A master's agent sets this condition on its node. The message lists the components. */
export const controlPlaneCondition = 'ControlPlaneUnhealthy'

/** The components that the node's agent reports as unhealthy. */
export function failingIn(conditions: Conditions): ComponentName[] {
  const found = conditions?.find(({ type }) => type === controlPlaneCondition)
  return found?.status === 'True' ? [...new Set(found.message?.split(', ').filter(isComponent))] : []
}

/** Whether kubelet reports that it has no pod network. */
export const lacksNetwork = (conditions: Conditions): boolean =>
  /network plugin|cni/i.test(conditions?.find(({ type }) => type === 'Ready')?.message ?? '')

/** The conditions that the agent uses, without long messages and without the times that change with every report. */
export const briefConditions = (conditions: Conditions): NodeCondition[] =>
  (conditions ?? []).flatMap(({ type, status, lastTransitionTime }): NodeCondition[] => {
    if (type === controlPlaneCondition) return [{ type, status, message: failingIn(conditions).join(', ') }]
    if (type !== 'Ready') return []
    const message = lacksNetwork(conditions) ? { message: 'no network plugin' } : {}
    return [{ type, status, ...message, ...(lastTransitionTime ? { lastTransitionTime } : {}) }]
  })
