import { componentVersions } from '../../assets/versions.ts'
import { HoldfastError } from '../../base/errors.ts'
import type { MasterVersion } from '../../control-plane/control-plane.ts'
import { compareVersions, minorOf, versionError } from '../../spec/kubernetes-version.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { refuseNewerSeal } from '../../state/legacy.ts'
import type { SecretsKey } from '../../state/pki/secrets-keys.ts'
import { type BackupAccess, lackingSecretsKeys } from '../backups/secrets.ts'
import { snapshotKey } from '../backups/snapshot.ts'
import type { Cluster, Operation } from '../operation.ts'

const etcdOf = (kubernetesVersion: string): string => minorOf(componentVersions(kubernetesVersion).etcd)

/**
 * Older backups do not record their storage version. Their data is no newer than the member that it came from, or the
 * master that took it.
 */
function storageOf({ storageVersion, etcdVersion, kubernetesVersion }: Backup): string {
  if (storageVersion) return minorOf(storageVersion)
  const member = minorOf(etcdVersion)
  if (versionError(kubernetesVersion)) return member
  const master = etcdOf(kubernetesVersion)
  return compareVersions(master, member) < 0 ? master : member
}

/** @throws HoldfastError `backup-too-new`. Pure. */
export function refuseNewerEtcd(backup: Backup, masters: readonly MasterVersion[]): void {
  const [oldest] = masters.toSorted((one, other) => compareVersions(one.etcdVersion, other.etcdVersion))
  if (!oldest) return
  const runs = minorOf(oldest.etcdVersion)
  const needs = storageOf(backup)
  if (compareVersions(needs, runs) <= 0) return
  throw new HoldfastError(
    'backup-too-new',
    `Backup ${backup.id} needs etcd ${needs}, but ${oldest.id} runs ${runs}`,
    {
      remedy: `Upgrade ${backup.cluster} to Kubernetes ${backup.kubernetesVersion} first, or use an older backup.`,
      exitCode: 2,
    },
  )
}

/**
 * Everything that can be known about a restore before it changes anything.
 * @returns the keys for Secrets that the cluster has to adopt
 * @throws HoldfastError `backup-damaged`, `backup-too-new`, `format-too-new`, and those of `lackingSecretsKeys`
 */
export async function checkRestorable(
  operation: Operation,
  cluster: Cluster,
  backup: Backup,
  masters: readonly MasterVersion[],
  access: BackupAccess,
): Promise<SecretsKey[]> {
  refuseNewerSeal(await access.source.state(backup), `Backup ${backup.id}`)
  refuseNewerEtcd(backup, masters)
  await access.source.verify(backup)
  const lacking = await lackingSecretsKeys(operation, backup, access)
  await snapshotKey(operation, cluster, backup, access)
  return lacking
}
