import { gunzipSync, gzipSync } from 'node:zlib'
import { tryCall } from '../../base/errors.ts'
import { type Format, jsonFormat } from '../../base/format.ts'
import { boolean, listOf, mapOf, number, object, oneOf, optional, string } from '../../base/shape.ts'
import {
  type Baseline,
  type LastStep,
  nodeTests,
  type RecordedWorkload,
} from '../../core/baseline/baseline.ts'
import type { KubeApi } from '../api/api.ts'
import type { ConfigMap } from '../api/objects.ts'

/** The baseline of an unfinished change. It is in the cluster, so that every workstation finds it. */

const name = 'holdfast-baseline'
const path = `/api/v1/namespaces/kube-system/configmaps/${name}`
/** Compressed, because a ConfigMap holds only 1 MiB. */
const entry = 'baseline.json.gz'

const baselineFormat: Format<Baseline> = jsonFormat(
  object<Baseline>({
    recordedAt: string,
    workloads: mapOf(
      object<RecordedWorkload>({
        revision: string,
        desired: number,
        ready: number,
        crashing: optional(number),
        apiVersion: optional(string),
        hasRegressed: optional(boolean),
        isOwn: optional(boolean),
      }),
    ),
    nodes: mapOf(boolean),
    passed: mapOf(listOf(oneOf(...nodeTests))),
    changed: listOf(string),
    suspects: listOf(string),
    pending: listOf(string),
    lastStep: optional(object<LastStep>({ action: string, title: string, takes: listOf(string) })),
  }),
)

/** @throws HoldfastError `format-too-new`, `record-broken` */
export async function readBaseline(api: Pick<KubeApi, 'tryGet'>): Promise<Baseline | undefined> {
  const found = await api.tryGet<ConfigMap>(path)
  if (!found) return undefined
  const text = tryCall(() => gunzipSync(Buffer.from(found.binaryData?.[entry] ?? '', 'base64')).toString())
  return baselineFormat.parse(text ?? '', `ConfigMap kube-system/${name}`)
}

export async function writeBaseline(api: Pick<KubeApi, 'patch'>, baseline: Baseline): Promise<void> {
  const binaryData = { [entry]: gzipSync(baselineFormat.write(baseline)).toString('base64') }
  await api.patch(
    path,
    { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, binaryData },
    { type: 'apply' },
  )
}

export const deleteBaseline = (api: Pick<KubeApi, 'delete'>): Promise<void> => api.delete(path)
