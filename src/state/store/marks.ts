import { type Format, jsonFormat } from '../../base/format.ts'
import { boolean, listOf, number, object, optional, string } from '../../base/shape.ts'
import type { EtcdName } from '../../spec/types.ts'

/** `CLUSTER/deletion.json`. Only its existence matters. */
export const deletionFormat: Format<object> = jsonFormat(object<object>({}))

/** `CLUSTER/restoring.json`: the backup from which the cluster is being created again. */
export const restoringFormat: Format<{ backup: string }> = jsonFormat(object({ backup: string }))

/** By etcd: the generation that a restore or recovery founds. */
export type Generations = { [etcd in EtcdName]?: number | undefined }

/** A mark that is written before any data is exchanged. */
export interface Attempt {
  /** They tell whether the attempt got as far as the exchange. Earlier releases did not record them. */
  generations?: Generations | undefined
}

const generations = optional(object<Generations>({ main: optional(number), events: optional(number) }))

interface Undo extends Attempt {
  backup: string
  before?: string | undefined
}

/** `CLUSTER/undo.json`: the backup that `etcd restore` is putting in place, and the one that it took before. */
export const undoFormat: Format<Undo> = jsonFormat(
  object<Undo>({ backup: string, before: optional(string), generations }),
)

/** The data that a restore or recovery gives etcd `main`. */
export interface Restored {
  /** It is a member's own, so it is not older than the machines and keys. */
  isCurrent: boolean
  sizeBytes: number
}

/** `CLUSTER/rebuilt.json`. */
export const rebuiltFormat: Format<Restored & Attempt> = jsonFormat(
  object<Restored & Attempt>({ isCurrent: boolean, sizeBytes: number, generations }),
)

/** `CLUSTER/local-home.json`: the home whose local cloud has the machines. */
export const localHomeFormat: Format<{ home: string }> = jsonFormat(object({ home: string }))

export interface RunningDrill {
  drill: string
  /** Its workload's namespace, which also tells one run from another. */
  namespace: string
  /** Machines that may have a fault. */
  machines: string[]
  /** `drill stop` is running. */
  isStopped?: boolean | undefined
}

/** `CLUSTER/drill.json`. */
export const drillFormat: Format<RunningDrill> = jsonFormat(
  object<RunningDrill>({
    drill: string,
    namespace: string,
    machines: listOf(string),
    isStopped: optional(boolean),
  }),
)
