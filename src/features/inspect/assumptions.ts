import { instancesOf } from './control-plane.ts'
import type { Dependency } from './finding.ts'
import type { InspectionContext } from './routes.ts'

/** If no apiserver is visible, these are unknown for the same reason. */
const controlPlaneParts = ['etcd-members', 'kubelet-endpoint']

/** Drops the unknowns that `--assume-ha` names, and tells how to name the others. Never drops a failure. Pure. */
export function withAssumptions(
  dependencies: readonly Dependency[],
  { facts, layout, assumed }: InspectionContext,
): Dependency[] {
  const isHidden = instancesOf('kube-apiserver', facts, layout).length === 0
  return dependencies.flatMap((one): Dependency[] => {
    if (!('suspects' in one) || !one.name) return [one]
    const isPart = isHidden && controlPlaneParts.includes(one.check)
    if (assumed.includes(one.name) || (isPart && assumed.includes('control-plane'))) return []
    const remedy = `${one.remedy} Then add --assume-ha ${one.name}.`
    return [{ ...one, remedy, ...(isPart && { partOf: 'control-plane' }) }]
  })
}
