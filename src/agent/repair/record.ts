import { type Format, jsonFormat } from '../../base/format.ts'
import { listOf, mapOf, number, object, oneOf, string } from '../../base/shape.ts'
import { noHistory, type RepairHistory, type Replacements } from '../../core/repair/history.ts'
import { keys } from '../../state/store/keys.ts'
import type { StateStore } from '../../state/store/store.ts'

const repairsFormat: Format<RepairHistory> = jsonFormat(
  object<RepairHistory>({
    machines: mapOf(oneOf('restarting', 'restarted', 'replacing')),
    groups: mapOf(object<Replacements>({ rounds: number, before: listOf(string) })),
  }),
)

export interface StoredHistory {
  history: RepairHistory
  /** Undefined until the first repair. */
  revision: number | undefined
}

/** A damaged record counts as empty: repairs then begin with a restart again. */
export async function readRepairs(store: StateStore, cluster: string): Promise<StoredHistory> {
  const key = keys.repairs(cluster)
  const stored = await store.get(key)
  const history = stored && repairsFormat.tryParse(stored.value, key)
  return { history: history ?? noHistory, revision: stored?.revision }
}

/** @throws StoreConflictError if another master has written the record since `revision`. */
export async function writeRepairs(
  store: StateStore,
  cluster: string,
  { history, revision }: StoredHistory,
): Promise<StoredHistory> {
  const condition = revision === undefined ? ({ ifAbsent: true } as const) : { ifRevision: revision }
  return {
    history,
    revision: await store.put(keys.repairs(cluster), repairsFormat.write(history), condition),
  }
}
