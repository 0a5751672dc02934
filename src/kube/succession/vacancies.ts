import { messageOf } from '../../base/errors.ts'
import { type Format, jsonFormat } from '../../base/format.ts'
import { listOf, object, string } from '../../base/shape.ts'
import { retry } from '../../base/until.ts'
import { isKubeReason, type KubeApi } from '../api/api.ts'
import { collect } from '../api/collect.ts'
import type { ConfigMap, Node } from '../api/objects.ts'
import { type NodeSettings, nodeSettingsFields } from '../kubeadm/former-nodes.ts'
import { nameOf, nodePath } from '../kubeadm/nodes.ts'
import { type Fleet, type KnownNode, type Member, matchVacancies, type Vacancy } from './match.ts'
import { userSettingsOf } from './user-settings.ts'

/*
 * Moves users' labels and taints to a machine's replacement. Commands and the coordinating master both do that, and
 * may run at the same time. A ConfigMap keeps them while the old Node is gone and the new one does not exist yet.
 */

const vacancyFormat: Format<Vacancy> = jsonFormat(
  object<Vacancy>({
    ...nodeSettingsFields,
    group: string,
    zone: string,
    peers: listOf(string),
    savedAt: string,
  }),
)

const configMaps = '/api/v1/namespaces/kube-system/configmaps'
const name = 'holdfast-replaced-nodes'
const path = `${configMaps}/${name}`
/** On a replacement. It is written together with the labels and taints, so no node gets those of two machines. */
const replacesAnnotation = 'holdfast.dev/replaces'
/** kubelet and the controllers change a new Node several times in its first seconds. */
const conflicts = { timeoutMs: 5_000, everyMs: 50 }

export async function readVacancies(api: KubeApi): Promise<Map<string, Vacancy>> {
  const { data = {} } = (await api.tryGet<ConfigMap>(path)) ?? {}
  return new Map(
    Object.entries(data).flatMap(([id, text]) => {
      const vacancy = vacancyFormat.tryParse(text, `${name}/${id}`)
      return vacancy ? [[id, vacancy] as const] : []
    }),
  )
}

export async function saveVacancy(api: KubeApi, id: string, vacancy: Vacancy): Promise<void> {
  const data = { [id]: vacancyFormat.write(vacancy) }
  await api
    .create(configMaps, { metadata: { name }, data })
    .catch((error: unknown) =>
      isKubeReason(error, 'AlreadyExists') ? api.patch(path, { data }) : Promise.reject(error),
    )
}

export async function forgetVacancies(api: KubeApi, ids: readonly string[]): Promise<void> {
  if (ids.length > 0) await api.patch(path, { data: Object.fromEntries(ids.map((id) => [id, null])) })
}

export async function readKnownNodes(api: KubeApi): Promise<Map<string, KnownNode>> {
  const known = (node: Node): [string, KnownNode][] => {
    const { creationTimestamp: createdAt = '', annotations } = node.metadata ?? {}
    return [[nameOf(node), { createdAt, replaces: annotations?.[replacesAnnotation] }]]
  }
  return new Map(await collect(api, '/api/v1/nodes', known))
}

export async function readFleet(api: KubeApi, machines: readonly Member[]): Promise<Fleet> {
  const [nodes, vacancies] = await Promise.all([readKnownNodes(api), readVacancies(api)])
  return { machines, nodes, vacancies }
}

/**
 * Gives a node the labels and taints of the machine that it replaces. Keys that it already has keep their values,
 * because they come from its group or describe it.
 * @param expected the machine that it replaced when it was chosen. If that is another one, those settings are removed.
 * @returns false if it has become another machine's replacement since
 * @throws KubeApiError
 */
export function inherit(
  api: KubeApi,
  heir: string,
  { from, settings, expected }: { from: string; settings: NodeSettings; expected?: string | undefined },
): Promise<boolean> {
  const attempt = async (): Promise<boolean> => {
    const node = await api.get<Node>(nodePath(heir))
    const { labels = {}, annotations, resourceVersion } = node.metadata ?? {}
    const replaced = annotations?.[replacesAnnotation]
    if (replaced !== from && replaced !== expected) return false
    const stale = replaced && replaced !== from ? userSettingsOf(node) : { labels: {}, taints: [] }
    const kept = (node.spec?.taints ?? []).filter(({ key }) => !stale.taints.some((one) => one.key === key))
    const added = settings.taints.filter(({ key }) => !kept.some((one) => one.key === key))
    const changed = Object.fromEntries([
      ...Object.keys(stale.labels).map((key) => [key, null]),
      ...Object.entries(settings.labels).filter(([key]) => !(key in labels) || key in stale.labels),
    ])
    const change = {
      metadata: { resourceVersion, labels: changed, annotations: { [replacesAnnotation]: from } },
      spec: { taints: [...kept, ...added] },
    }
    await api.patch(nodePath(heir), change, { fieldManager: 'holdfast-replacement' })
    return true
  }
  return retry(attempt, conflicts, (error) => !isKubeReason(error, 'Conflict'))
}

/**
 * Gives each registered replacement the labels and taints of a machine that is gone.
 * @returns the state afterwards, and why some did not get them
 */
export async function fillVacancies(api: KubeApi, fleet: Fleet): Promise<Fleet & { failures: string[] }> {
  const nodes = new Map(fleet.nodes)
  const failures: string[] = []
  for (const [from, heir] of matchVacancies(fleet)) {
    const [node, settings] = [nodes.get(heir), fleet.vacancies.get(from)]
    if (!node || !settings) continue
    const failure = await inherit(api, heir, { from, settings }).then(
      (isDone) => (isDone ? undefined : 'it replaces another machine'),
      messageOf,
    )
    if (failure === undefined) nodes.set(heir, { ...node, replaces: from })
    else failures.push(`${heir} did not get the labels and taints of ${from}: ${failure}`)
  }
  return { ...fleet, nodes, failures }
}
