import { isDeepStrictEqual } from 'node:util'
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { installedLabel } from '../../base/constants.ts'
import { tryCall } from '../../base/errors.ts'
import { isObject } from '../../base/shape.ts'
import { digestOf } from '../../spec/settings/of-group.ts'
import { withDeclared } from './embedded.ts'
import type { Component, Found, ManagedFields, Manifest } from './manifest.ts'
import { merge, type Setters } from './merge.ts'

/** The rule for every object that Holdfast installs, as docs/reference/installed.md states it. Pure. */

/** Helm sets this label, and so do users who take an object over. */
const managedBy = 'app.kubernetes.io/managed-by'
/**
 * An annotation with the manifest that was last merged in. It is compressed, so that a search and replace in the
 * object's YAML does not change it too, which would hide the edit.
 */
const lastManifest = 'holdfast.dev/last-manifest'
/** Earlier releases put this annotation on add-on objects. */
const madeFrom = 'holdfast.dev/made-from'
const lastApplied = 'kubectl.kubernetes.io/last-applied-configuration'
const maxManifestBytes = 256 * 1024

export interface Wanted extends Pick<Component, 'declared'> {
  manifest: Manifest
  component: string
  isOn: boolean
  /** An earlier release set this cluster up, and left CoreDNS, kube-proxy and the RBAC objects unmarked. */
  adopts: boolean
  /** Leaves an existing object unchanged. */
  createsOnly?: boolean
}

type ObjectStep = { do: 'nothing' | 'delete' } | { do: 'create' | 'replace'; object: Found }

export function decideObject(wanted: Wanted, found: Found | undefined): ObjectStep {
  if (!wanted.isOn) return { do: found && mayDelete(wanted, found) ? 'delete' : 'nothing' }
  if (!found) return { do: 'create', object: withMarks(wanted, JSON.parse(JSON.stringify(wanted.manifest))) }
  if (wanted.createsOnly || found.metadata?.deletionTimestamp || isTakenOver(found)) return { do: 'nothing' }
  const setters = settersOf(found)
  const merged = merge({ before: manifestIn(found), wanted: wanted.manifest, found }, setters) as Found
  const data = dataOf(merged)
  const next = data && wanted.declared ? { ...merged, data: withDeclared(data, wanted.declared) } : merged
  const object = isMarked(wanted, found) ? withMarks(wanted, next) : next
  return isDeepStrictEqual(object, found) ? { do: 'nothing' } : { do: 'replace', object }
}

/** An object that a user has applied a manifest to or created from a copy is kept, because the user expects it. */
export function mayDelete(wanted: Wanted, found: Found): boolean {
  const isApplied =
    found.metadata?.annotations?.[lastApplied] !== undefined ||
    entriesOf(found).some((entry) => !isOwn(entry) && entry.operation === 'Apply' && !entry.subresource)
  return isMarked(wanted, found) && !isTakenOver(found) && !isApplied && !isSetByOthers(found, installedLabel)
}

const dataOf = (found: Found = {}): Record<string, unknown> | undefined =>
  'data' in found && isObject(found.data) ? found.data : undefined

/** Changes whenever the object is recreated, may have a new owner, is restored to an earlier manifest, or gets other data. */
export function fingerprintOf(found: Found | undefined): string {
  const { uid, labels, annotations } = found?.metadata ?? {}
  const marks = [labels?.[installedLabel], labels?.[managedBy], annotations?.[lastManifest]]
  return [uid, ...marks, digestOf(dataOf(found) ?? {})].join()
}

/**
 * True if its `managed-by` label has another owner, or if others set all of its fields, as in a user's own object of
 * the same name. A copy with Holdfast's markers, from `kubectl replace --force` or a backup tool, counts as edited.
 */
export function isTakenOver(found: Found): boolean {
  if ((found.metadata?.labels?.[managedBy] ?? 'holdfast') !== 'holdfast') return true
  return !hasMark(found) && !entriesOf(found).some(isOwn)
}

const hasMark = ({ metadata }: Found): boolean =>
  metadata?.labels?.[installedLabel] !== undefined ||
  (metadata?.annotations?.[madeFrom] !== undefined && metadata.annotations[lastManifest] === undefined)

/** An object loses its markers when a user replaces it with their own manifest. */
const isMarked = ({ adopts }: Wanted, found: Found): boolean =>
  hasMark(found) || (adopts && !entriesOf(found).some(({ manager }) => manager === 'kubectl-replace'))

const entriesOf = ({ metadata }: Found): ManagedFields[] => metadata?.managedFields ?? []

/** Earlier releases let kubeadm create some of the objects. */
const isOwn = ({ manager }: ManagedFields): boolean => manager === 'holdfast' || manager === 'kubeadm'

function settersOf(found: Found): Setters {
  const fields = (own: boolean) =>
    entriesOf(found).flatMap((entry) => (isOwn(entry) === own && entry.fieldsV1 ? [entry.fieldsV1] : []))
  return { own: fields(true), others: fields(false) }
}

/** @param name a label or annotation key */
const isSetByOthers = (found: Found, name: string): boolean =>
  settersOf(found).others.some((fields) => JSON.stringify(fields).includes(`"f:${name}"`))

function withMarks({ manifest, component }: Wanted, object: Found): Found {
  const { labels, annotations } = object.metadata ?? {}
  const text = JSON.stringify(manifest)
  const kept = annotations?.[lastManifest]
  // Another version of zlib may compress the same text differently.
  const packed = kept && unpack(kept) === text ? kept : deflateRawSync(text).toString('base64')
  const metadata = {
    ...object.metadata,
    labels: { ...labels, [installedLabel]: component },
    annotations: { ...annotations, [lastManifest]: packed },
  }
  return { ...object, metadata }
}

/** Undefined if it is missing, or if someone else changed it: `kubectl rollout undo` restores an old one. */
function manifestIn(found: Found): unknown {
  const isCopy = isSetByOthers(found, installedLabel)
  const isForeign = !isCopy && isSetByOthers(found, lastManifest)
  return isForeign
    ? undefined
    : tryCall(() => JSON.parse(unpack(found.metadata?.annotations?.[lastManifest] ?? '')))
}

/** Returns an empty string for corrupt input. */
function unpack(packed: string): string {
  const bytes = Buffer.from(packed, 'base64')
  return tryCall(() => inflateRawSync(bytes, { maxOutputLength: maxManifestBytes }).toString()) ?? ''
}
