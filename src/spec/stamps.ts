import { sha256Of } from '../base/digest.ts'
import type { Source } from './input.ts'
import type { SpecDocument } from './parse.ts'
import { writeCluster, writeGroup } from './write.ts'

/**
 * A stamp says which revision of a document a user was shown: `DOCUMENT-CONTENT`, as two digests. In YAML it is a
 * comment, so other programs and earlier releases ignore it. In JSON and in lists it is `metadata.revision`.
 * @param store its location. Each workstation has its own copy of a spec on existing hosts, with its own revisions.
 */
export function stampOf(document: SpecDocument, store: string): string {
  const [identity, text] =
    document.kind === 'Cluster'
      ? [[document.metadata.name, document.spec.hosts ? store : ''], writeCluster(document)]
      : [[document.metadata.cluster, 'group', document.metadata.name], writeGroup(document)]
  return `${sha256Of(identity.join('\n')).slice(0, 12)}-${sha256Of(text).slice(0, 12)}`
}

export const stampComment = (stamp: string): string => `# revision ${stamp}\n`

export const withStamp = <Document extends SpecDocument>(document: Document, stamp: string): Document => ({
  ...document,
  metadata: { ...document.metadata, revision: stamp },
})

/** What a file says about its origin, for a cluster that stores its spec on its hosts. */
export interface Export {
  /** The same for all versions of a file, until it is exported again. All files without stamps share one. */
  id: string
  /** The hosts' revision at the time of the export. The lineage is a digest. */
  from?: { lineage: string; revision: number } | undefined
}

/** Appends the hosts' revision, which means the same on every workstation. */
export const withHostRevision = (stamp: string, from: Export['from']): string =>
  from ? `${stamp}-${from.lineage}-${from.revision}` : stamp

const stampForm =
  /(?:^[ \t]*# revision |\brevision["']?\s*:\s*["']?)([0-9a-f]{12}-[0-9a-f]{12})(?:-([0-9a-f]{8})-(\d{1,9}))?\b/gm

export const stampsIn = (sources: readonly Source[]): string[] =>
  sources.flatMap(({ text }) => [...text.matchAll(stampForm)].flatMap(([, stamp]) => stamp ?? []))

export function exportIn(sources: readonly Source[]): Export {
  const stamps = sources.flatMap(({ text }) => [...text.matchAll(stampForm)])
  // A merge may leave two stamps in a file. Only the older one is certain.
  const [from] = stamps
    .flatMap(([, , lineage, revision]) => (lineage ? { lineage, revision: Number(revision) } : []))
    .sort((one, other) => one.revision - other.revision)
  return { id: sha256Of(JSON.stringify([stampsIn(sources).sort(), from])).slice(0, 12), from }
}

/** Whether two stamps are of the same document. */
export const isSameDocument = (one: string, other: string): boolean => one.slice(0, 12) === other.slice(0, 12)

export const titleOf = ({ kind, metadata }: SpecDocument): string => `${kind} ${metadata.name}`
