import { type RecordOf, structFormat } from '../../base/format.ts'
import { boolean, listOf, number, object, optional, string } from '../../base/shape.ts'
import type { EtcdName } from '../../spec/types.ts'

/** `CLUSTER/deletion.json`. Only its existence matters. */
export const deletionFormat = structFormat({})

/** `CLUSTER/restoring.json`: the backup from which the cluster is being created again. */
export const restoringFormat = structFormat({ backup: string })

/** By etcd: the generation that a restore or recovery founds. */
export type Generations = { [etcd in EtcdName]?: number | undefined }

/** A mark that is written before any data is exchanged. */
export interface Attempt {
  /** They tell whether the attempt got as far as the exchange. Earlier releases did not record them. */
  generations?: Generations
}

const generations = optional(object<Generations>({ main: optional(number), events: optional(number) }))

/** `CLUSTER/undo.json`: the backup that `etcd restore` is putting in place, and the one that it took before. */
export const undoFormat = structFormat({ backup: string, before: optional(string), generations })

/** The data that a restore or recovery gives etcd `main`. */
export interface Restored {
  /** It is a member's own, so it is not older than the machines and keys. */
  isCurrent: boolean
  sizeBytes: number
}

/** `CLUSTER/rebuilt.json`. */
export const rebuiltFormat = structFormat({ isCurrent: boolean, sizeBytes: number, generations })

/** `CLUSTER/local-home.json`: the home whose local cloud has the machines. */
export const localHomeFormat = structFormat({ home: string })

export type RunningDrill = RecordOf<typeof drillFormat>
/** `CLUSTER/drill.json`. */
export const drillFormat = structFormat({
  drill: string,
  /** Its workload's namespace, which also tells one run from another. */
  namespace: string,
  /** Machines that may have a fault. */
  machines: listOf(string),
  /** `drill stop` is running. */
  isStopped: optional(boolean),
})
