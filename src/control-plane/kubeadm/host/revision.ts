import { sha256Of } from '../../../base/digest.ts'
import { jsonFormat, parseJson, type RecordOf, structFormat } from '../../../base/format.ts'
import { boolean, listOf, mapOf, number, object, optional, string } from '../../../base/shape.ts'
import type { Export } from '../../../spec/stamps.ts'
import { keys } from '../../../state/store/keys.ts'
import { type Input, inputsShape } from '../../../state/store/settings.ts'
import { readRecord, type StateStore } from '../../../state/store/store.ts'

/** The state store records that every operator of a cluster needs. It contains secrets. */
export interface SpecContent {
  /** The serialized cluster spec. Its SSH logins are those of the last author. */
  declaration: string
  /** The backup destination record, with its access key. */
  destination?: string | undefined
  /** The contents of the spec's references. */
  inputs: Record<string, Input>
  /** The record that `host convert --undo` needs. */
  conversion?: string | undefined
  /** The operators' public backup keys. */
  backupKeys: string[]
}

export interface RevisionId {
  /** Chosen at random for revision 1, as in Terraform. Revisions of different lineages cannot be compared. */
  lineage: string
  /** 0 stands for a cluster that stores no revision yet. */
  revision: number
}

export interface Revision extends RevisionId, SpecContent {
  /** Who stored it, and when. */
  author: string
  /** The same for the last change of each field, by path. It also holds moves, and the entries of `history.ts`. */
  authors: Record<string, string>
}

const shape = object<Revision>({
  lineage: string,
  revision: number,
  author: string,
  authors: mapOf(string),
  declaration: string,
  destination: optional(string),
  inputs: inputsShape,
  conversion: optional(string),
  backupKeys: listOf(string),
})
const format = jsonFormat(shape)

/** The file on masters and spares. It ends with a checksum of its other fields. */
export function writeRevision(revision: Revision): string {
  const text = format.write(revision)
  return JSON.stringify({ ...JSON.parse(text), sha256: sha256Of(text) })
}

/** Undefined if the file is corrupt. @throws HoldfastError `format-too-new` */
export function tryParseRevision(text: string, where: string): Revision | undefined {
  if (!format.tryParse(text, where)) return undefined
  const { sha256, ...fields } = parseJson(text) as Record<string, unknown>
  const content = JSON.stringify(fields)
  return sha256 === sha256Of(content) ? format.parse(content, where) : undefined
}

/** What a workstation knows about the cluster's spec. Earlier releases did not record it. */
export type SpecCache = RecordOf<typeof specCacheFormat>
const specCacheFormat = structFormat({
  /** The revision that the workstation's copy is based on. */
  base: optional(shape),
  /** The workstation got the spec from a file, and has neither adopted nor created the cluster. */
  isFromFile: optional(boolean),
  /** The last file that `create` or `replace` stored on such a workstation. */
  file: optional(
    object<{ declaration: string; export: Export; isForced: boolean }>({
      declaration: string,
      export: object<Export>({
        id: string,
        from: optional(object<NonNullable<Export['from']>>({ lineage: string, revision: number })),
      }),
      isForced: boolean,
    }),
  ),
  /** The first revision that the workstation got, until it accepts a file. It knows nothing of the earlier ones. */
  firstRevision: optional(number),
  /** `host convert --undo` has begun to remove Holdfast, including the hosts' copies. */
  isUndone: optional(boolean),
  /** For each reference, the checksums of contents that this workstation had and another operator has replaced. */
  superseded: optional(mapOf(listOf(string))),
  /** The same for the spec's fields, with their values as JSON, since the last `replace -f`. Empty stands for unset. */
  supersededFields: optional(mapOf(listOf(string))),
})

export const readSpecCache = async (store: StateStore, cluster: string): Promise<SpecCache> =>
  (await readRecord(store, keys.specCache(cluster), specCacheFormat)) ?? {}

export const writeSpecCache = (store: StateStore, cluster: string, cache: SpecCache): Promise<unknown> =>
  store.put(keys.specCache(cluster), specCacheFormat.write(cache))

/** A CI job's backup key would be lost with its home directory, so the job uses one that the cluster already has. */
export const borrowedBackupKey = ({ isFromFile, base }: SpecCache): string | undefined =>
  isFromFile ? base?.backupKeys[0] : undefined
