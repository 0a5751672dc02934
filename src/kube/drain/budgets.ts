import type { KubeObject } from '../api/api.ts'
import { type LabelSelector, matches } from '../api/label-selector.ts'
import { type DrainApi, type DrainedNode, hasPlace, type LeavingPod, nameOf } from './pods.ts'

interface Budget extends KubeObject {
  spec?: { selector?: LabelSelector }
  status?: { currentHealthy?: number; desiredHealthy?: number }
}

/** The apiserver's refusals mention a budget in one of these two spellings. Other limits use status 429 too. */
export const isAboutBudget = (message: string): boolean => /disruption ?budget/i.test(message)

/** Names the PodDisruptionBudgets that keep a pod from being evicted. */
export async function describeBudgets(api: DrainApi, pod: LeavingPod): Promise<string> {
  const [{ items }, { items: nodes }] = await Promise.all([
    api.list<Budget>(`/apis/policy/v1/namespaces/${pod.namespace}/poddisruptionbudgets`),
    api.list<DrainedNode>('/api/v1/nodes'),
  ])
  const budgets = items.filter(({ spec }) => spec?.selector && matches(spec.selector, { metadata: pod }))
  const names = budgets.map(({ metadata }) => `${pod.namespace}/${metadata?.name}`).join(', ')
  const [only] = budgets
  if (!only) return `a PodDisruptionBudget protects ${nameOf(pod)}`
  if (budgets.length > 1)
    return `${nameOf(pod)} has several PodDisruptionBudgets (${names}), and Kubernetes evicts no such pod`
  const { currentHealthy = 0, desiredHealthy = 0 } = only.status ?? {}
  const noPlace = hasPlace(pod, nodes) ? '' : ', and no other node takes its pods'
  return `PodDisruptionBudget ${names} protects ${nameOf(pod)}: it needs ${desiredHealthy} healthy and has ${currentHealthy}${noPlace}`
}
