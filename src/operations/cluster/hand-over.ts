import { HoldfastError, messageOf } from '../../base/errors.ts'
import { type Progress, warn } from '../../base/events.ts'
import { retry, untilClear } from '../../base/until.ts'
import type { Machine } from '../../core/inventory.ts'
import type { PlanStep } from '../../core/steps.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import type { Node } from '../../kube/api/objects.ts'
import { nodePath } from '../../kube/kubeadm/nodes.ts'
import {
  candidatesFor,
  closedVacancies,
  type Fleet,
  heirOf,
  peersOf,
  type Surge,
  type Vacancy,
} from '../../kube/succession/match.ts'
import { describeSettings, hasSettings, userSettingsOf } from '../../kube/succession/user-settings.ts'
import {
  fillVacancies,
  forgetVacancies,
  inherit,
  readFleet,
  readVacancies,
  saveVacancy,
} from '../../kube/succession/vacancies.ts'
import { andList } from '../../spec/nearest.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import { type Cluster, type Operation, throwIfStopped } from '../operation.ts'

const limit = { timeoutMs: 10_000 }
/** An apiserver may have just been replaced, or a webhook's pod evicted. */
const retryForMs = 30_000
const pauseMs = 500
const slowPauseMs = 2_000

interface Scope {
  operation: Operation
  cluster: Cluster
  /** The whole plan. */
  steps?: readonly PlanStep[]
}

/** Does what the coordinating master does, in case it has not yet. */
async function settle(
  { cloud, name, declaration }: Cluster,
  api: KubeApi,
): Promise<Fleet & { failures: string[] }> {
  const fleet = await fillVacancies(api, await readFleet(api, (await cloud.observe(name)).machines))
  const sizes = new Map(declaration.groups.map(({ metadata, spec }) => [metadata.name, spec.size]))
  await forgetVacancies(api, closedVacancies(fleet, sizes, Date.now()))
  return fleet
}

/** Moves the labels and taints that users gave a machine's node to its replacement. */
export interface HandOver {
  /** A replacement that already runs gets them now, so that the evicted pods can start there. */
  beforeDrain(): Promise<void>
  /** Otherwise they are recorded, for the coordinating master. */
  beforeTermination(): Promise<void>
}

/**
 * @param isReplaced false if the group shrinks. The record then keeps a later machine from getting them.
 * @param isRequired whether a failure keeps the machine. Otherwise it is a warning, and the masters try on their own.
 */
export function handOver(
  { operation, cluster, steps = [] }: Scope,
  machine: Machine,
  { isReplaced, isRequired }: Record<'isReplaced' | 'isRequired', boolean>,
): HandOver {
  const { id, zone } = machine
  const group = cluster.declaration.groups.find(({ metadata }) => metadata.name === machine.group)?.spec
  const replaced = steps.filter((step) => step.action === 'replace-machine')
  const surge: Surge = {
    size: group?.size ?? 0,
    surge: replaced.filter((step) => step.group === machine.group && step.shrink).length,
    leaving: replaced.map((step) => step.machine),
  }
  /** From before the drain, because other machines' replacements start during it. */
  let peers: string[] | undefined
  let hasFailed = false

  /** @returns what is left to record */
  async function move(api: KubeApi): Promise<Vacancy | undefined> {
    const node = await api.tryGet<Node>(nodePath(id))
    if (!node || !hasSettings(userSettingsOf(node))) return undefined
    const settings = userSettingsOf(node, machine.userData?.settings, group)
    const place = { group: machine.group, zone, savedAt: new Date().toISOString() }
    if (!isReplaced || !hasSettings(settings)) return { ...place, labels: {}, taints: [], peers: [] }
    // Each pass that fails has lost a replacement to another machine of the batch.
    for (let pass = 0; ; pass++) {
      const fleet = await settle(cluster, api)
      const vacancy = { ...settings, ...place, peers: peers ?? peersOf(fleet, machine, surge) }
      const isFree = (other: string): boolean =>
        !surge.leaving.includes(fleet.nodes.get(other)?.replaces ?? '')
      const heir = heirOf(fleet, id) ?? candidatesFor(fleet, id, vacancy).find((one) => isFree(one.id))?.id
      const known = heir === undefined ? undefined : fleet.nodes.get(heir)
      if (heir === undefined || !known || pass > replaced.length) {
        peers = vacancy.peers
        return vacancy
      }
      if (await inherit(api, heir, { from: id, settings, expected: known.replaces })) return undefined
    }
  }

  async function attempt(action: (api: KubeApi) => Promise<unknown>): Promise<void> {
    if (hasFailed) return
    const wait = { timeoutMs: isRequired && isReplaced ? retryForMs : 0, everyMs: slowPauseMs }
    const once = (): Promise<unknown> => withAdminApi(cluster, action, limit)
    await retry(once, wait, () => operation.stop.aborted).catch((error: unknown) => {
      hasFailed = true
      if (!isReplaced) return
      const why = `the labels and taints of ${id} could not be moved to its replacement: ${messageOf(error)}`
      if (!isRequired) return warn(operation.report, `The masters will try again, because ${why}`)
      throw new HoldfastError('cluster-incomplete', `${id} was kept, because ${why}`, {
        remedy: `See \`holdfast validate cluster ${cluster.name}\`, then rerun the command.`,
        cause: error,
      })
    })
  }

  return {
    beforeDrain: async () => (isReplaced ? attempt(move) : undefined),
    beforeTermination: () =>
      attempt(async (api) => {
        const vacancy = await move(api)
        if (vacancy) await saveVacancy(api, id, vacancy)
      }),
  }
}

/**
 * Masters with an older agent may not read the record. So this waits for the terminated machine's replacement, and
 * gives it the labels and taints itself.
 */
export async function finishHandOver(
  { operation, cluster }: Scope,
  id: string,
  progress: Progress,
): Promise<void> {
  const { cloud, provider, declaration, name } = cluster
  const inventory = await cloud.observe(name)
  const outdated = (await provider.outdated?.(declaration, inventory)) ?? []
  const isOlder = ({ machine, differences }: (typeof outdated)[number]): boolean =>
    machine.role === 'master' && machine.id !== id && differences.includes('agent')
  if (!outdated.some(isOlder)) return
  // If the API is down, the checks that follow report it.
  const vacancy = (await withAdminApi(cluster, readVacancies, limit).catch(() => undefined))?.get(id)
  if (!vacancy || !hasSettings(vacancy)) return
  const obstacle = async (api: KubeApi): Promise<string | undefined> => {
    const fleet = await settle(cluster, api)
    return heirOf(fleet, id) ? undefined : (fleet.failures[0] ?? 'the replacement has not joined yet')
  }
  const { returnsWithinMs: timeoutMs, isSlow } = cloud.limits
  const reason = await untilClear(
    () => {
      throwIfStopped(operation)
      return withAdminApi(cluster, obstacle, limit).catch(messageOf)
    },
    { timeoutMs, everyMs: isSlow ? slowPauseMs : pauseMs, wakeOn: operation.stop, progress },
  )
  if (reason === undefined) return
  const lacking = andList(describeSettings(vacancy))
  warn(operation.report, `The replacement of ${id} lacks ${lacking}: ${reason}. Set that with kubectl.`)
}
