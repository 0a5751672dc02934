import { CLUSTER_SETTINGS } from '../../../spec/settings/types.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { writeCluster } from '../../../spec/write.ts'
import type { Revision, SpecContent } from '../host/revision.ts'
import { type AgentSettings, clusterIn } from '../host/settings.ts'
import type { HostCopy } from './copies.ts'

/** Releases without revisions left a copy of the spec only in the agents' settings. Pure. */

export const unnumbered = (content: SpecContent): Revision => ({
  ...content,
  lineage: '',
  revision: 0,
  author: 'an earlier Holdfast release',
  authors: {},
})

/** The settings that such a release wrote last, unless a revision was stored on that host afterwards. */
export const legacySettings = (copies: readonly HostCopy[]): AgentSettings | undefined =>
  copies
    .filter(({ settings, writtenAt }) => settings && !settings.spec && writtenAt.settings > writtenAt.spec)
    .sort((one, other) => other.writtenAt.settings - one.writtenAt.settings)[0]?.settings

/** Those releases rewrote the settings when one of these fields changed. The other fields in them may be stale. */
const currentFields = [
  'networking',
  'addons',
  'backups',
  'balancer',
  'repair',
  'periodicTrial',
  'etcd',
] as const

/** The spec that the agents run with. @param known supplies what their settings do not have */
export function legacyRevision(settings: AgentSettings, known: SpecContent): Revision {
  const [theirs, { spec }] = [clusterIn(settings), clusterIn(known)]
  const fields = [...currentFields, ...CLUSTER_SETTINGS].map((field) => [field, theirs.spec[field]])
  // The settings still list a worker after `host reset`.
  const hosts = theirs.spec.hosts?.filter(
    ({ name, role, power }) => role !== 'node' || power || spec.hosts?.some((host) => host.name === name),
  )
  const cluster: ClusterSpec = { ...theirs, spec: { ...spec, ...Object.fromEntries(fields), hosts } }
  const { destination, backupKeys } = settings
  return unnumbered({
    inputs: known.inputs,
    conversion: known.conversion,
    declaration: writeCluster(cluster),
    destination,
    backupKeys,
  })
}
