import { error, type Problem, warning } from '../base/errors.ts'
import { durationMs } from './repair.ts'
import type { ClusterSpec } from './types.ts'

type Spec = Pick<ClusterSpec['spec'], 'recycleBin'>

export const defaultBinRetention = '72h'
/** The retention becomes a label value. */
const maxLabelLength = 63

/** How long the volume of a deleted PVC is kept. Undefined if the recycle bin is off. */
export const binRetentionOf = ({ recycleBin }: Spec): string | undefined =>
  recycleBin && recycleBin.enabled !== false ? (recycleBin.retention ?? defaultBinRetention) : undefined

/** The default for new clusters. */
export const newRecycleBin = { enabled: true, retention: defaultBinRetention }

export const withRecycleBin = (cluster: ClusterSpec, recycleBin: Spec['recycleBin']): ClusterSpec =>
  recycleBin && !cluster.spec.recycleBin ? { ...cluster, spec: { ...cluster.spec, recycleBin } } : cluster

/** Continues "The recycle bin …". */
export function describeRecycleBin(spec: Spec): string {
  if (!spec.recycleBin) return 'is removed, so any volumes that it still retains never expire'
  const retention = binRetentionOf(spec)
  return retention
    ? `keeps the data of a deleted PVC for ${retention}, and its storage stays in use until then`
    : 'is off, so volumes are deleted with their PVCs; those already in it expire as scheduled'
}

export const recycleBinChangeWarnings = (before: Spec, after: Spec): Problem[] =>
  binRetentionOf(before) === binRetentionOf(after) && !before.recycleBin === !after.recycleBin
    ? []
    : [
        warning(
          'cluster.spec.recycleBin',
          `with this spec, the recycle bin ${describeRecycleBin(after)}`,
          'See what it holds with `holdfast recycle-bin list`.',
        ),
      ]

export function recycleBinProblems({ recycleBin }: Spec): Problem[] {
  const retention = recycleBin?.retention ?? defaultBinRetention
  const path = 'cluster.spec.recycleBin.retention'
  if (durationMs(retention) > 0 && retention.length <= maxLabelLength)
    return durationMs(retention) < 3_600_000
      ? [
          warning(
            path,
            `volumes are kept for only ${retention}`,
            '`m` means minutes. For days, use `d`, as in 3d.',
          ),
        ]
      : []
  return [
    error(
      path,
      `volumes cannot be kept for ${retention}`,
      'Use a duration such as 72h. To disable the recycle bin, set `enabled: false`.',
    ),
  ]
}
