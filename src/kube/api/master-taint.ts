export const controlPlaneTaint = {
  key: 'node-role.kubernetes.io/control-plane',
  effect: 'NoSchedule',
} as const

/**
 * Whether masters keep ordinary pods away. If no workers are declared, masters run them. Workers that are declared
 * later take over when the first of them is ready. Until then, and in a cluster that lost its workers, the result is
 * undefined and masters do not change. Pure.
 */
export function mastersKeepPodsAway(workers: { declared: number; ready: number }): boolean | undefined {
  if (workers.declared === 0) return false
  return workers.ready > 0 ? true : undefined
}
