import { messageOf } from '../../../base/errors.ts'
import { warn } from '../../../base/events.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { exportIn } from '../../../spec/stamps.ts'
import { writeCluster } from '../../../spec/write.ts'
import { readDeclared } from '../../../state/declared.ts'
import type { SpecRevisions } from '../../control-plane.ts'
import { readSpecCache, writeSpecCache } from '../host/revision.ts'
import { refuseStaleFile, refuseUnseenChanges } from './decide.ts'
import { specChanges } from './fields.ts'
import { unseenChanges } from './history.ts'
import { planRevision, publishSpec } from './publish.ts'
import { recordBase, type SpecSurvey, type SyncContext, specHolders, surveySpec, syncSpec } from './sync.ts'

/** The contract, and what the commands for existing hosts need in addition. */
export interface HostRevisions extends SpecRevisions {
  readonly context: SyncContext
  /** The hosts that an operator locks. */
  holders(cluster: string): Promise<readonly SshHost[]>
}

/** A command opens its cluster many times, and the web UI runs for days. */
const refreshEveryMs = 60_000

export function hostRevisions(context: SyncContext): HostRevisions {
  const { store, report } = context
  /** By cluster. */
  const [surveys, syncedMs] = [new Map<string, SpecSurvey>(), new Map<string, number>()]

  /** A spec that no host has confirmed yet may list hosts that do not exist. */
  async function refresh(cluster: string): Promise<void> {
    if (Date.now() - (syncedMs.get(cluster) ?? 0) < refreshEveryMs) return
    syncedMs.set(cluster, Date.now())
    try {
      if ((await readSpecCache(store, cluster)).base) await syncSpec(context, cluster, 'best-effort')
    } catch (cause) {
      const [reason] = messageOf(cause).split(/[.:]?\n/)
      warn(report, `${reason}. For details, run \`holdfast update cluster ${cluster}\`.`)
    }
  }

  return {
    context,
    async holders(name) {
      const { cluster } = (await readDeclared(store, name)).declaration
      return specHolders(context, cluster, await readSpecCache(store, name))
    },
    async sync(cluster, mode) {
      if (mode === 'best-effort') return refresh(cluster)
      surveys.set(cluster, await syncSpec(context, cluster, mode))
      syncedMs.set(cluster, Date.now())
    },
    async beforeEdit(cluster, present) {
      await (present ? recordBase(store, present) : writeSpecCache(store, cluster, { isFromFile: true }))
    },
    async acceptFile(present, file, force, exported = exportIn([])) {
      const { name } = present.metadata
      const cache = await readSpecCache(store, name)
      const { base, isFromFile, firstRevision } = cache
      if (!force) refuseStaleFile(present, file, cache)
      if (!force && base && (isFromFile || firstRevision)) {
        const changed = new Set(specChanges(present, file).map(({ path }) => path))
        const unseen = unseenChanges(base, file, exported, isFromFile ? base.revision : firstRevision)
        refuseUnseenChanges(
          name,
          unseen.filter(({ path }) => changed.has(path)),
          base,
        )
      }
      await writeSpecCache(store, name, {
        ...cache,
        file: isFromFile ? { declaration: writeCluster(file), export: exported, isForced: force } : undefined,
        firstRevision: undefined,
        supersededFields: {},
        ...(force && { superseded: {} }),
      })
    },
    async isApplied(cluster) {
      const { base, isFromFile = false } = await readSpecCache(store, cluster)
      return base !== undefined && (base.revision > 0 || isFromFile)
    },
    async plan(declaration, planned) {
      const { name } = declaration.cluster.metadata
      const survey = surveys.get(name) ?? (await surveySpec(context, name))
      return planRevision(context, survey, declaration, planned)
    },
    publish: (cluster) => publishSpec(context, cluster),
  }
}
