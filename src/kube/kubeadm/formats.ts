import { isObject } from '../../base/shape.ts'
import { compareVersions } from '../../spec/kubernetes-version.ts'

/**
 * kubeadm's configuration formats. In memory, every document has the fields of v1beta4, whatever its `apiVersion` says.
 * v1 has the same fields. Source: cmd/kubeadm/app/apis/kubeadm/v1beta4/doc.go.
 */

const v1beta3 = 'kubeadm.k8s.io/v1beta3'
const v1beta4 = 'kubeadm.k8s.io/v1beta4'

export const knownFormats: readonly string[] = [v1beta3, v1beta4, 'kubeadm.k8s.io/v1']

/** The format that this version of kubeadm reads. */
export const formatFor = (version: string): string =>
  compareVersions(version, '1.31.0') < 0 ? v1beta3 : v1beta4

/** The fields that Holdfast sets, and that v1beta3 lacks. */
const newFields = ['certificateValidityPeriod', 'dryRun']

/** Converts every `extraArgs` and `kubeletExtraArgs`, which v1beta3 has as a map instead of a list. */
function withArgs(value: unknown, convert: (args: object) => object): unknown {
  if (!isObject(value)) return value
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [
      key,
      /^(kubeletE|e)xtraArgs$/.test(key) ? convert(inner ?? {}) : withArgs(inner, convert),
    ]),
  )
}

/** Pure. */
export const fromOwnFormat = <T extends { apiVersion: string }>(document: T): T =>
  document.apiVersion === v1beta3
    ? (withArgs(document, (args) => Object.entries(args).map(([name, value]) => ({ name, value }))) as T)
    : document

/** The document as kubeadm expects it for its `apiVersion`. Pure. */
export function inOwnFormat(document: { apiVersion: string }): unknown {
  if (document.apiVersion !== v1beta3) return document
  const known = Object.fromEntries(Object.entries(document).filter(([key]) => !newFields.includes(key)))
  return withArgs(known, (args) =>
    Object.fromEntries(Object.values(args).map(({ name, value }) => [name, value])),
  )
}

/** The content of a file for `--config`. */
export const configFile = (documents: readonly { apiVersion: string }[]): string =>
  documents.map((document) => JSON.stringify(inOwnFormat(document))).join('\n---\n')
