import { isNodeDown, type MachineSeen } from './health.ts'

/**
 * Why this machine is probably down with its zone or its group. A replacement would not cure a partition or a bad
 * rollout, and would destroy what the machine has on its disk.
 * @param machines those that should be ready nodes
 * @param isDown whether a worker is down, or was a moment ago
 */
export function whyOutage(
  machine: MachineSeen,
  machines: readonly MachineSeen[],
  isDown: (worker: MachineSeen) => boolean,
): string | undefined {
  const { zone, group, role } = machine
  const inZone = machines.filter((one) => one.zone === zone)
  const isOut = (one: MachineSeen): boolean => (one.role === 'master' ? isNodeDown(one) : isDown(one))
  if (inZone.length >= 2 && inZone.every(isOut)) return `all machines of zone ${zone} are down`
  if (role === 'master') return undefined
  const workersOf = (place: string, some: readonly MachineSeen[]): string | undefined => {
    const workers = some.filter((one) => one.role === 'node')
    const down = workers.filter(isDown).length
    const isShared = down >= 2 && 3 * down >= 2 * workers.length
    return isShared ? `${down} of ${workers.length} workers of ${place} are down` : undefined
  }
  const inGroup = machines.filter((one) => one.group === group)
  return workersOf(`zone ${zone}`, inZone) ?? workersOf(`group ${group}`, inGroup)
}
