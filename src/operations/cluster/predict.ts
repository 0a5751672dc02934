import { blocker, messageOf, type Problem, warning } from '../../base/errors.ts'
import type { MachineType } from '../../clouds/cloud.ts'
import type { Inventory, Machine } from '../../core/inventory.ts'
import { brokenMachines, type Health } from '../../core/plan/health.ts'
import { userDataFor } from '../../core/plan/machine-settings.ts'
import { replacementZones } from '../../core/plan/replacement-zones.ts'
import type { PlanStep } from '../../core/steps.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import type { Node } from '../../kube/api/objects.ts'
import { nameOf } from '../../kube/kubeadm/nodes.ts'
import { type ApplicationFacts, applicationReader } from '../../kube/scheduling/read.ts'
import { type Misfit, misfitsOf, type NodeFacts } from '../../kube/scheduling/replacement.ts'
import { acceptAnnotation, cached } from '../../kube/scheduling/replica.ts'
import { describeSettings, userSettingsOf } from '../../kube/succession/user-settings.ts'
import { andList, truncated } from '../../spec/nearest.ts'
import type { Declaration } from '../../spec/types.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import { acceptsOutageOf, type Cluster, type Operation } from '../operation.ts'
import { hasRun } from './losses.ts'
import { nodesAddedTo, type Replacement, replacementOf, typeLabel } from './new-nodes.ts'

const answerTimeoutMs = 10_000
const maxListed = 10

interface Planned {
  /** With the planned change. */
  declaration: Declaration
  inventory: Inventory
  steps: readonly PlanStep[]
  health: Health | undefined
  cache?: PredictionCache | undefined
}

/** Lets a change's second plan reuse the pods that its first one has listed. */
export interface PredictionCache {
  found?: { facts: ApplicationFacts; nodes: Map<string, Node> } | undefined
}

interface Prediction {
  problems: Problem[]
  notes: string[]
}

const unchecked = (what: string, why: string): Problem =>
  warning('applications', `${what} was not checked: ${why}`, 'See `holdfast validate cluster`.')
const whetherPodsRun = 'whether pods can run on the replacements'

/** Says which labels and taints move to the replacements, and which pods could not run there. Changes nothing. */
export async function predictReplacements(
  operation: Operation,
  cluster: Cluster,
  planned: Planned,
): Promise<Prediction> {
  const { declaration, inventory, steps, health, cache = {} } = planned
  const machines = inventory.machines.filter(({ id }) =>
    steps.some((step) => step.action === 'replace-machine' && step.machine === id),
  )
  if (machines.length === 0 || !(await hasRun(operation, cluster.name))) return { problems: [], notes: [] }
  const read = (api: KubeApi) => readNodesAndApplications(api, machines)
  const known = machines.every(({ id }) => cache.found?.nodes.has(id)) ? cache.found : undefined
  const found =
    health?.apiError ??
    known ??
    (await withAdminApi(cluster, read, { timeoutMs: answerTimeoutMs }).catch(messageOf))
  if (typeof found === 'string') return { problems: [unchecked(whetherPodsRun, found)], notes: [] }
  const { facts, nodes } = found
  if (facts.unseen.length === 0) cache.found = found
  const problems = facts.unseen
    .map((what) => unchecked(whetherPodsRun, `${what} could not be read`))
    .slice(0, 1)
  const notes: string[] = []
  const typesOf = typeChanges(cluster, declaration)
  const replacements = new Map<string, NodeFacts>()
  const added: NodeFacts[] = []
  for (const group of declaration.groups) {
    const zones = replacementZones(group, inventory.machines, steps)
    const gets = userDataFor(declaration, group, '').settings
    for (const { id, zone, userData } of machines.filter((one) => zones.has(one.id))) {
      const [node, old] = [nodes.get(id), facts.nodes.find(({ name }) => name === id)]
      if (!node || !old) continue
      const had = userData?.settings
      const moved = userSettingsOf(node, had, gets)
      const words = truncated(describeSettings(moved), maxListed)
      if (words.length > 0) notes.push(`The replacement of ${id} gets its ${andList(words)}.`)
      const types =
        had && had.machineType !== gets.machineType
          ? await typesOf(old.labels[typeLabel] ?? had.machineType, gets.machineType).catch(
              (error: unknown) => {
                problems.push(
                  unchecked(`whether the pods of ${id} fit the new machine type`, messageOf(error)),
                )
                return undefined
              },
            )
          : undefined
      replacements.set(id, replacementOf(old, { had, gets, moved, types, zone: zones.get(id) ?? zone }))
    }
    const [like] = facts.nodes
    const count = inventory.machines.filter((one) => one.group === group.metadata.name).length
    if (like && group.spec.role === 'node' && count < group.spec.size)
      added.push(...nodesAddedTo(group, like))
  }
  const described = describeMisfits(operation, misfitsOf(facts, replacements, added), brokenMachines(health))
  return {
    problems: [...problems, ...described.problems],
    notes: [...shortened(notes, 'machines hand over labels or taints'), ...described.notes],
  }
}

async function readNodesAndApplications(
  api: KubeApi,
  machines: readonly Machine[],
): Promise<{ facts: ApplicationFacts; nodes: Map<string, Node> }> {
  const { each, read } = applicationReader(api)
  const nodes = new Map<string, Node>()
  // Alone and first, so that an API that is down costs one request.
  await each<Node>('/api/v1/nodes', (node) => {
    const { status: _, ...withoutStatus } = node
    if (machines.some(({ id }) => id === nameOf(node))) nodes.set(nameOf(node), withoutStatus)
  })
  return { facts: await read(each('/api/v1/pods', () => {})), nodes }
}

/** @returns a function that asks the cloud once about each type */
function typeChanges(
  { cloud }: Cluster,
  declaration: Declaration,
): (had: string | undefined, gets: string | undefined) => Promise<Replacement['types']> {
  const known = new Map<string | undefined, Promise<MachineType> | undefined>()
  const describe = (type: string | undefined) =>
    cached(known, type, () => cloud.machineType?.(declaration, type))
  return async (before, after) => {
    const [had, gets] = await Promise.all([describe(before), describe(after)])
    return had && gets && { had, gets }
  }
}

const shortened = (lines: readonly string[], rest: string): string[] =>
  truncated(lines, maxListed).map((line, at) => (at === maxListed ? `${line} ${rest}.` : line))

/**
 * A replacement cannot be undone, so a certain outage refuses the plan. That never keeps an unhealthy machine. Pure.
 * @param broken the unhealthy machines
 */
function describeMisfits(
  operation: Pick<Operation, 'comparison'>,
  misfits: readonly Misfit[],
  broken: readonly string[],
): Prediction {
  const problems: Problem[] = []
  const notes: string[] = []
  for (const { name, key, node, reason, obstacle, isCertain, isAccepted } of misfits) {
    const remedy = `Change the workload or its group first. To accept the outage, add --accept-outage ${key}, or annotate the workload with ${acceptAnnotation}=any.`
    const what = `${name} cannot run on the replacement of ${node}, because ${reason}`
    if (obstacle === undefined && !isCertain) notes.push(`${what}. It moves to another node.`)
    else if (isAccepted || acceptsOutageOf(operation, key)) notes.push(`${what}. It accepts the outage.`)
    else if (isCertain && !broken.includes(node))
      problems.push(blocker('applications', `${what}. No other node can run it`, remedy))
    else problems.push(warning('applications', `${what}. It may stay down: ${obstacle}`, remedy))
  }
  return { problems, notes: shortened(notes, 'workloads cannot run on a replacement') }
}
