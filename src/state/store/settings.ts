import { type Format, jsonFormat } from '../../base/format.ts'
import { mapOf, number, object, objectWith, optional, type Shape, string } from '../../base/shape.ts'
import { digestOf, type Fingerprint } from '../../spec/settings/of-group.ts'
import { referenceKey } from '../../spec/settings/references.ts'
import type { Content, GroupSettings } from '../../spec/settings/types.ts'
import { keys } from './keys.ts'
import type { StateStore } from './store.ts'

/** Everything that a group's machines need for their settings. Only they and the masters can read it. */
export interface SettingsRecord {
  settings: GroupSettings
  /** The texts of its references, by `referenceKey`. */
  texts: Record<string, string>
}

export const noSettings: SettingsRecord = { settings: {}, texts: {} }

export const settingsRecordFormat: Format<SettingsRecord> = jsonFormat(
  object<SettingsRecord>({ settings: objectWith<GroupSettings>({}), texts: mapOf(string) }),
)

export const recordKey = (cluster: string, group: string, fingerprint: Fingerprint): string =>
  keys.groupSettings(cluster, group, digestOf(fingerprint))

export function textOf({ texts }: Pick<SettingsRecord, 'texts'>, content: Content): string {
  if (typeof content === 'string') return content
  const text = texts[referenceKey(content)]
  if (text === undefined) throw new Error(`the text of ${referenceKey(content)} is not in the state store`)
  return text
}

/** What `update cluster` last read for a reference. Other operators then need neither the file nor the variable. */
export interface Input {
  /** Missing once the declaration no longer has the reference. */
  text?: string | undefined
  /** Stands for the text in fingerprints. */
  version: number
}

export const inputsShape: Shape<Record<string, Input>> = mapOf(
  object<Input>({ text: optional(string), version: number }),
)
export const inputsFormat: Format<{ inputs: Record<string, Input> }> = jsonFormat(
  object({ inputs: inputsShape }),
)

/** By `referenceKey`. */
export async function readInputs(store: StateStore, cluster: string): Promise<Record<string, Input>> {
  const key = keys.inputs(cluster)
  const stored = await store.get(key)
  return stored ? inputsFormat.parse(stored.value, key).inputs : {}
}

export const versionsOf = (inputs: Record<string, Input>): Record<string, number> =>
  Object.fromEntries(Object.entries(inputs).map(([key, { version }]) => [key, version]))

export const kubeProxyFormat: Format<{ fields: Record<string, unknown> }> = jsonFormat(
  object({ fields: objectWith<Record<string, unknown>>({}) }),
)

/** What is added to kube-proxy's configuration. `update cluster` records it once it has checked it. */
export async function readKubeProxy(store: StateStore, cluster: string): Promise<Record<string, unknown>> {
  const key = keys.kubeProxy(cluster)
  const stored = await store.get(key)
  return stored ? kubeProxyFormat.parse(stored.value, key).fields : {}
}
