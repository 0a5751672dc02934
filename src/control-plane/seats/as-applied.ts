import { rethrowTooNew } from '../../base/format.ts'
import type { Cloud, OperatorContext } from '../../clouds/cloud.ts'
import type { Inventory } from '../../core/inventory.ts'
import type { Declaration, InstanceGroupSpec } from '../../spec/types.ts'
import { readSeatRecords } from '../../state/store/etcd-records.ts'
import type { Check } from '../checks/check.ts'
import type { CheckContext } from '../checks/context.ts'
import { clusterChecks } from '../checks/list.ts'
import { mastersReady } from '../checks/nodes.ts'

/**
 * After `edit` or a killed `scale`, the groups differ from the declaration, and no wait would change that.
 * @returns checks that expect the groups as they are, without masters whose removal has begun
 */
export async function checksAsApplied(
  { store, report }: OperatorContext,
  cloud: Cloud,
  declared: Declaration,
): Promise<readonly Check[]> {
  const cluster = declared.cluster.metadata.name
  // The checks report a cloud that does not answer.
  const inventory = await cloud.observe(cluster).catch(rethrowTooNew)
  if (!inventory) return clusterChecks
  const seats = (await readSeatRecords(store, cluster))
    .filter(({ leaving }) => leaving)
    .map(({ seat }) => seat)
  const leaving = inventory.groups
    .filter(({ userData }) => seats.includes(userData?.seat ?? ''))
    .map(({ name }) => name)
  const masters = presentMasters(declared, inventory).filter(
    ({ metadata }) => !leaving.includes(metadata.name),
  )
  const declaredWorkers = declared.groups.filter(({ spec }) => spec.role === 'node')
  const warn = (what: string): void =>
    report({
      type: 'warning',
      message: `${what}. Finish the change with \`holdfast update cluster ${cluster} --yes\`.`,
    })
  const workers = declaredWorkers.map((group) => {
    const { metadata, spec } = group
    const size = inventory.groups.find(({ name }) => name === metadata.name)?.size ?? 0
    if (size >= spec.size) return group
    warn(`Group ${metadata.name} has ${size} of its ${spec.size} declared workers`)
    return { ...group, spec: { ...spec, size } }
  })
  const wanted = declared.groups.length - workers.length
  if (masters.length !== wanted || leaving.length > 0)
    warn(`The cluster has ${masters.length} masters, and declares ${wanted}`)
  const isGone = (machine: string): boolean =>
    inventory.machines.some(({ id, group }) => id === machine && leaving.includes(group))
  const without = (context: CheckContext): Partial<CheckContext> => ({
    inventory: () =>
      context.inventory().then((observed) => ({
        ...observed,
        machines: observed.machines.filter(({ group }) => !leaving.includes(group)),
      })),
    endpointTargets: async () => (await context.endpointTargets())?.filter(({ name }) => !isGone(name)),
  })
  return clusterChecks.map((check) => {
    // The masters' taints follow the declared workers.
    const groups = [...masters, ...(check === mastersReady ? declaredWorkers : workers)]
    return {
      ...check,
      run: (context) => check.run({ ...context, ...without(context), declaration: { ...declared, groups } }),
    }
  })
}

/** A group that is no longer declared is like the others, apart from its name and seat. */
function presentMasters({ groups }: Declaration, inventory: Inventory): InstanceGroupSpec[] {
  const declared = groups.filter(({ spec }) => spec.role === 'master')
  return inventory.groups.flatMap(({ name, role, size, zones, userData }) => {
    const model = declared.find(({ metadata }) => metadata.name === name) ?? declared[0]
    if (role !== 'master' || !model) return []
    const seat = userData?.seat
    return {
      ...model,
      metadata: { ...model.metadata, name },
      spec: { ...model.spec, size, zones, ...(seat && { seat }) },
    }
  })
}
