import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { HoldfastError, hasCode, messageOf } from '../../base/errors.ts'
import { asStep, warn } from '../../base/events.ts'
import { withTemporaryFolder } from '../../base/system/files.ts'
import type { DataSurvey } from '../../control-plane/control-plane.ts'
import type { SalvageReport } from '../../kube/etcd/salvage/salvage.ts'
import { counted } from '../../spec/nearest.ts'
import type { Operation } from '../operation.ts'

/** What a scratch apiserver makes of a snapshot. */
export interface ReadBack {
  objects: number
  /** The etcd keys that it cannot decode. */
  undecodable: string[]
  /** The resources that it cannot read for another reason, such as a missing KMS plugin. */
  unchecked: string[]
}

export type SnapshotReader = (file: string, encryption: string | undefined) => Promise<ReadBack>

export interface Salvage extends SalvageReport {
  /** Undefined if no scratch apiserver could run. */
  readBack: ReadBack | undefined
  /** The keys that the recovery leaves out. */
  omit: readonly string[]
}

/** Undefined unless the recovery would use damaged data. Changes none of it. */
export async function previewSalvage(
  { report }: Operation,
  { salvage }: DataSurvey,
  read: SnapshotReader,
): Promise<Salvage | undefined> {
  if (!salvage) return undefined
  return withTemporaryFolder(join(tmpdir(), 'holdfast-etcd-'), async (folder) => {
    const file = join(folder, 'snapshot.db')
    const { encryption, ...found } = await asStep(
      report,
      'salvage',
      'Salvage a copy of the damaged data',
      () => salvage(file),
    )
    const readBack = await read(file, encryption).catch((error: unknown) => {
      if (hasCode(error, 'interrupted')) throw error
      warn(report, `No scratch apiserver has checked the result. ${messageOf(error)}`)
      return undefined
    })
    // An exact result is what the real apiserver had, whatever this one makes of it.
    const omit = found.isExact ? [] : (readBack?.undecodable ?? [])
    const reasons =
      omit.length > 0 ? [`${counted(omit.length, 'object')} cannot be decoded, and will be left out`] : []
    return {
      ...found,
      reasons: [...found.reasons, ...reasons],
      doubts: [
        ...omit.map((key) => ({ key, doubt: 'is lost' as const })),
        ...found.doubts.filter(({ key }) => !omit.includes(key)),
      ],
      readBack,
      omit,
    }
  })
}

export const inexactSalvage = (cluster: string): HoldfastError =>
  new HoldfastError('salvage-inexact', `The salvaged data of ${cluster} may differ from what etcd had`, {
    remedy: `No data was changed. To use it anyway, add --accept-loss. The controller-manager then stays stopped until you have checked the objects.`,
  })
