import { type Format, jsonFormat } from '../../base/format.ts'
import { listOf, mapOf, object, oneOf, optional, string } from '../../base/shape.ts'
import { isKubeReason, type KubeApi } from '../api/api.ts'
import type { Node, Taint } from '../api/objects.ts'
import { excludedLabel, masterLabel, nodePath } from './nodes.ts'

/* The Node of a reinstalled host is deleted, so that it can join again. Until then, a ConfigMap keeps its settings. */

export interface NodeSettings {
  labels: Record<string, string>
  taints: Taint[]
}

export const nodeSettingsFields = {
  labels: mapOf(string),
  taints: listOf(
    object<Omit<Taint, 'timeAdded'>>({
      key: string,
      value: optional(string),
      effect: oneOf('NoExecute', 'NoSchedule', 'PreferNoSchedule'),
    }),
  ),
}

export const formerNodeFormat: Format<NodeSettings> = jsonFormat(object<NodeSettings>(nodeSettingsFields))

const configMaps = '/api/v1/namespaces/kube-system/configmaps'
const name = 'holdfast-former-nodes'
const path = `${configMaps}/${name}`

/** Controllers set these according to the node's conditions. */
export const conditionTaint = /^node\.(cloudprovider\.)?kubernetes\.io\//

/** The host joins as a worker, and a promotion marks it again. Pure. */
function settingsOf({ metadata, spec }: Node): NodeSettings {
  const { [masterLabel]: role, [excludedLabel]: excluded, ...labels } = metadata?.labels ?? {}
  const keepsExclusion = role === undefined && excluded !== undefined
  return {
    labels: { ...labels, ...(keepsExclusion && { [excludedLabel]: excluded }) },
    taints: (spec?.taints ?? [])
      .filter(({ key }) => key !== masterLabel && !conditionTaint.test(key))
      .map(({ timeAdded: _, ...taint }) => taint),
  }
}

/** Deletes a Node once its labels and taints are saved. */
export async function setNodeAside(api: KubeApi, node: string): Promise<void> {
  const found = await api.tryGet<Node>(nodePath(node))
  if (!found) return
  const data = { [node]: formerNodeFormat.write(settingsOf(found)) }
  await api
    .create(configMaps, { metadata: { name }, data })
    .catch((error: unknown) =>
      isKubeReason(error, 'AlreadyExists') ? api.patch(path, { data }) : Promise.reject(error),
    )
  await api.delete(nodePath(node))
}

export async function readFormerNodes(api: KubeApi): Promise<Map<string, NodeSettings>> {
  const { data = {} } = (await api.tryGet<{ data?: Record<string, string> }>(path)) ?? {}
  return new Map(
    Object.entries(data).map(([node, text]) => [node, formerNodeFormat.parse(text, `${name}/${node}`)]),
  )
}

/** For a host that has registered with its former taints. Its kubelet's labels win, because the machine may differ. */
export async function returnLabels(api: KubeApi, node: string, { labels }: NodeSettings): Promise<void> {
  const { metadata } = await api.get<Node>(nodePath(node))
  await api.patch(nodePath(node), { metadata: { labels: { ...labels, ...metadata?.labels } } })
  await api.patch(path, { data: { [node]: null } })
}
