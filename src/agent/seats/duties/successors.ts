import { nodeLeasesPath } from '../../../base/constants.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { Lease, Node } from '../../../kube/api/objects.ts'
import { nodePath } from '../../../kube/kubeadm/nodes.ts'
import { closedVacancies, type Vacancy } from '../../../kube/succession/match.ts'
import { hasSettings, userSettingsOf } from '../../../kube/succession/user-settings.ts'
import {
  fillVacancies,
  forgetVacancies,
  readKnownNodes,
  readVacancies,
  saveVacancy,
} from '../../../kube/succession/vacancies.ts'
import { parseStoredGroup } from '../../../state/store/declarations.ts'
import { keys } from '../../../state/store/keys.ts'
import type { AgentContext } from '../../context.ts'
import { groupLabel } from '../../node/node-watch.ts'
import type { Observation } from './duty.ts'

/** kubelet renews its lease this often. */
const leaseEveryMs = 10_000
/** A worker that the cloud terminates drains itself for less than this, and its replacement starts meanwhile. */
const selfDrainMs = 10 * 60_000
const recheckMs = 60_000

interface Successors {
  /** Records what users gave a dead machine's Node. Call it before the Node is deleted. */
  remember(api: KubeApi, name: string, observation: Observation): Promise<void>
  /** Gives that to the replacements. Makes no request while nothing is recorded and the machines stay the same. */
  fill(api: KubeApi, observation: Observation): Promise<void>
}

/**
 * Moves users' labels and taints from dead machines to their replacements. A new Node is not Ready for its first
 * seconds, and rounds are frequent then, so it usually gets its taints before any pod.
 * @action remove-dead-nodes
 */
export function keepSuccessors(
  { store, identity }: Pick<AgentContext, 'store' | 'identity'>,
  now: () => number = Date.now,
): Successors {
  /** A webhook that ran on the dead machine may reject the record, and its pod moves only once the Node is gone. */
  const unsaved = new Map<string, Vacancy>()
  let last: { seen: string; dueMs: number } | undefined

  async function save(api: KubeApi): Promise<void> {
    if (unsaved.size === 0) return
    const saved = await readVacancies(api)
    for (const [name, vacancy] of unsaved) {
      // A command's record is better: it knows the old spec, and whether the group shrinks.
      if (!saved.has(name)) await saveVacancy(api, name, vacancy)
      unsaved.delete(name)
    }
  }

  async function declaredSizes(): Promise<Map<string, number>> {
    const groups = (await store.recallAll(keys.groups(identity.cluster))).flatMap(({ key, stored }) =>
      stored ? [parseStoredGroup(stored.value, key)] : [],
    )
    return new Map(groups.map(({ metadata, spec }) => [metadata.name, spec.size]))
  }

  return {
    async remember(api, name, { machines }) {
      const node = await api.tryGet<Node>(nodePath(name))
      const settings = node && userSettingsOf(node)
      if (!node || !settings || !hasSettings(settings) || isScaledDown(node)) return
      const { [groupLabel]: group = '', 'topology.kubernetes.io/zone': zone = '' } =
        node.metadata?.labels ?? {}
      const [nodes, lease] = await Promise.all([
        readKnownNodes(api),
        api.tryGet<Lease>(`${nodeLeasesPath}/${name}`),
      ])
      const leftMs = leftServiceMs(node, lease) || now()
      const peers = machines
        .filter((one) => one.group === group && one.role === 'node')
        .flatMap(({ id }) => (Date.parse(nodes.get(id)?.createdAt ?? '') <= leftMs ? id : []))
      if (!unsaved.has(name))
        unsaved.set(name, { ...settings, group, zone, peers, savedAt: new Date(now()).toISOString() })
      last = undefined
      await save(api).catch(() => {})
    },

    async fill(api, { nodes, machines }) {
      const seen = [...(nodes?.keys() ?? []), '', ...machines.map(({ id }) => id).sort()].join()
      if (!nodes || (seen === last?.seen && now() < last.dueMs)) return
      await save(api).catch(() => {})
      const saved = await readVacancies(api)
      const vacancies = new Map([...unsaved, ...saved])
      if (vacancies.size > 0) {
        const fleet = await fillVacancies(api, { machines, vacancies, nodes: await readKnownNodes(api) })
        if (fleet.failures.length > 0) throw new Error(fleet.failures.join('; '))
        const closed = closedVacancies(fleet, await declaredSizes(), now())
        for (const name of closed) unsaved.delete(name)
        await forgetVacancies(
          api,
          closed.filter((name) => saved.has(name)),
        )
      }
      last = { seen, dueMs: vacancies.size > 0 ? now() + recheckMs : Infinity }
    },
  }
}

const isScaledDown = ({ spec }: Node): boolean =>
  spec?.taints?.some(({ key }) => key === 'ToBeDeletedByClusterAutoscaler') ?? false

/** Only a Node that was created after this time can be the replacement. NaN if it is unknown. Pure. */
function leftServiceMs({ spec }: Node, lease: Lease | undefined): number {
  const diedMs = Date.parse(lease?.spec?.renewTime ?? '') + leaseEveryMs
  const cordon = spec?.taints?.find(({ key }) => key === 'node.kubernetes.io/unschedulable')
  const cordonedMs = Date.parse(cordon?.timeAdded ?? '')
  return cordonedMs < diedMs && diedMs - cordonedMs < selfDrainMs ? cordonedMs : diedMs
}
