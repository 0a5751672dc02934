import { error, type Problem, withoutRepeats } from '../../base/errors.ts'
import { formatIpv4, isInRange, tryRange } from '../../spec/cidr.ts'
import { compareVersions, minorOf, versionNumbers } from '../../spec/kubernetes-version.ts'
import { isNearlyFull } from '../quorum/space.ts'

/**
 * Decides whether a cluster, as it is configured now, can read and serve the data of a restore. Pure.
 * CAs and service account keys are no obstacle: the cluster keeps its own, and the restore updates the data to match.
 */

/** The settings of one master that its data has to fit. */
export interface MasterConfiguration {
  id: string
  kubernetesVersion: string | undefined
  quotaBytes: number
  /** The apiserver's `--etcd-prefix`. */
  prefix: string
  /** Comma-separated, as in the flags. */
  serviceCidr: string | undefined
  /** Undefined unless the controller-manager assigns the nodes' ranges. */
  podCidr: string | undefined
  /** The text of the apiserver's EncryptionConfiguration, if it has one. */
  encryption: string | undefined
}

/** Objects that cannot be read for the same reason. */
export interface Unreadable {
  resource: string
  /** Completes "The objects …". */
  failure: string
  count: number
  example: string
}

/** A snapshot, as one master would read it. */
export interface SnapshotContents {
  sizeBytes: number
  /** A lower bound for the size after compaction and defragmentation. */
  liveBytes: number
  /** `etcdutl snapshot restore` keeps them. */
  alarms: readonly ('NOSPACE' | 'CORRUPT')[]
  /** The prefixes that have a kube-system namespace. */
  prefixes: readonly string[]
  unreadable: readonly Unreadable[]
  /** The ClusterIP of the `kubernetes` Service. */
  apiAddress: string | undefined
  /** The pod ranges that are assigned to Nodes. */
  nodeCidrs: readonly string[]
}

export interface Restore {
  /** False for the etcd cluster that has only Events. */
  isMain: boolean
  /** The version that wrote the data. */
  kubernetesVersion: string | undefined
  /** The version in the cluster spec. A master that had been upgraded to it may be gone. */
  declaredVersion: string
  /** Whether the restore replaces an etcd cluster that has quorum. */
  replacesQuorum: boolean
  masters: readonly (MasterConfiguration & { contents: SnapshotContents })[]
}

type Master = Restore['masters'][number]

export function restoreProblems(restore: Restore): Problem[] {
  const rules = [corruption, quota, ...(restore.isMain ? [prefix, encryption, serviceRange, podRange] : [])]
  const found = restore.masters.flatMap((master) => rules.flatMap((rule) => rule(master, restore)))
  return withoutRepeats([...(restore.isMain ? version(restore) : []), ...found])
}

/** Kubernetes' version skew policy supports neither a downgrade nor skipping a minor version. */
function version({ kubernetesVersion, declaredVersion, masters }: Restore): Problem[] {
  const versions = masters.flatMap((one) => one.kubernetesVersion ?? [])
  const runs = versions.toSorted(compareVersions).at(-1)
  if (!kubernetesVersion || !runs) return []
  const ahead = versionNumbers(kubernetesVersion)[1] - versionNumbers(runs)[1]
  const wrote = minorOf(kubernetesVersion)
  if (ahead === 0 || ahead === -1 || (ahead === 1 && wrote === minorOf(declaredVersion))) return []
  const remedy =
    ahead > 0
      ? `Upgrade the cluster to ${wrote} first, or use an older backup.`
      : 'Use a newer backup, or restore single namespaces with `holdfast backup restore`.'
  return [error('version', `it is from Kubernetes ${wrote}, and the cluster runs ${minorOf(runs)}`, remedy)]
}

/** The alarm does not say whether this member's data was the right one. */
function corruption({ contents }: Master): Problem[] {
  if (!contents.alarms.includes('CORRUPT')) return []
  const message = "it contains etcd's CORRUPT alarm, so etcd would reject every read and write"
  return [error('alarm', message, 'Use a backup from before the alarm.')]
}

const mebibytes = (bytes: number): number => Math.round(bytes / 2 ** 20)

/** A cluster that was full when it lost quorum gets its own data back, so that its owner can delete objects. */
function quota({ quotaBytes, contents }: Master, { replacesQuorum }: Restore): Problem[] {
  const { sizeBytes, liveBytes, alarms } = contents
  const staysFull =
    (alarms.includes('NOSPACE') || sizeBytes > quotaBytes) && isNearlyFull(liveBytes, quotaBytes)
  if (!(replacesQuorum ? staysFull : liveBytes > quotaBytes)) return []
  const message = `its objects take ${mebibytes(liveBytes)} MiB, so etcd would reject writes at its quota of ${mebibytes(quotaBytes)} MiB`
  return [error('quota', message, "Raise etcd's quota on every master first.")]
}

function prefix({ prefix: used, contents: { prefixes } }: Master): Problem[] {
  if (prefixes.includes(used)) return []
  const [other] = prefixes
  return [
    other === undefined
      ? error('prefix', 'it contains no Kubernetes cluster', 'Use another backup.')
      : error(
          'prefix',
          `its objects are under ${other}, and the apiservers read ${used}, so the cluster would be empty`,
          `Set --etcd-prefix=${other} on every apiserver, or use another backup.`,
        ),
  ]
}

/** An apiserver that cannot read one object cannot list its resource, and may never become ready. */
function encryption({ id, contents }: Master, { masters }: Restore): Problem[] {
  return contents.unreadable.map(({ resource, failure, count, example }) => {
    const isSame = (one: Unreadable): boolean => one.resource === resource && one.failure === failure
    const where = masters.every((one) => one.contents.unreadable.some(isSame)) ? '' : ` on ${id}`
    return error(
      'encryption',
      `${count} of its ${resource}, such as ${example}, ${failure}${where}`,
      "Add that provider or key, after the others, to each master's encryption configuration. The backup contains the configuration that it was taken with.",
    )
  })
}

/** The apiservers' certificates and the kubelets' DNS address are derived from the range. */
function serviceRange({ serviceCidr = '', contents: { apiAddress } }: Master): Problem[] {
  const range = tryRange(serviceCidr.split(',')[0] ?? '')
  if (!range || !apiAddress || apiAddress === formatIpv4(range.first + 1)) return []
  const message = `its Services are in another range than ${serviceCidr}: pods would look for the API at ${apiAddress}`
  return [error('services', message, otherRange)]
}

/** The controller-manager exits if a Node has a range outside of `--cluster-cidr`. */
function podRange({ podCidr = '', contents: { nodeCidrs } }: Master): Problem[] {
  const own = podCidr.split(',').find(tryRange)
  const contains = (outer: string, inner: string): boolean => isInRange(inner.split('/')[0] ?? '', outer)
  const outside = own && nodeCidrs.find((one) => tryRange(one) && !contains(own, one) && !contains(one, own))
  if (!outside) return []
  return [error('pods', `one of its Nodes has the pod range ${outside}, outside of ${own}`, otherRange)]
}

const otherRange =
  'Use a newer backup, recreate the cluster with `holdfast restore`, or restore single namespaces with `holdfast backup restore`.'
