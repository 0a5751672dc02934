import { type Format, jsonFormat } from '../common/format.ts'
import { boolean, number, object, optional, string } from '../common/shape.ts'

/** `CLUSTER/deletion.json`. Only its existence matters. */
export const deletionFormat: Format<object> = jsonFormat(object<object>({}))

/** `CLUSTER/restoring.json`: the backup from which the cluster is being created again. */
export const restoringFormat: Format<{ backup: string }> = jsonFormat(object({ backup: string }))

/** `CLUSTER/undo.json`: the backup that `etcd restore` is putting in place, and the one that it took before. */
export const undoFormat: Format<{ backup: string; before?: string | undefined }> = jsonFormat(
  object<{ backup: string; before?: string | undefined }>({ backup: string, before: optional(string) }),
)

/** The data that a restore or recovery gives etcd `main`. */
export interface Restored {
  /** It is a member's own, so it is not older than the machines and keys. */
  isCurrent: boolean
  sizeBytes: number
}

/** `CLUSTER/rebuilt.json`. */
export const rebuiltFormat: Format<Restored> = jsonFormat(
  object<Restored>({ isCurrent: boolean, sizeBytes: number }),
)

/** `CLUSTER/local-home.json`: the home whose local cloud has the machines. */
export const localHomeFormat: Format<{ home: string }> = jsonFormat(object({ home: string }))
