import { warn } from '../../base/events.ts'
import { plainCopyIn } from '../../base/system/plain-copies.ts'
import { masterFilesFormat } from '../../control-plane/kubeadm/manifests/master-files.ts'
import { configMapIn } from '../../kube/etcd/stored-config-map.ts'
import { type ClusterState, recordIn } from '../../state/backups/state.ts'
import { keys } from '../../state/store/keys.ts'
import { withDecrypted } from '../backups/secrets.ts'
import type { Operation } from '../operation.ts'
import type { LostCluster } from './lost-cluster.ts'

/**
 * Hosts join before the backup's data is in place, so their kubelet settings are read from the snapshot.
 * The caller holds the cluster's lock.
 * @returns the lost cluster's records, with those settings among the master's files
 */
export async function withKubeletSettings(
  operation: Pick<Operation, 'home' | 'report'>,
  { state, backup, source, privateKey }: LostCluster,
): Promise<ClusterState> {
  const record = recordIn(state, keys.masterFiles)
  if (record === undefined) return state
  const access = { source, key: privateKey, file: plainCopyIn(operation.home.dir) }
  const kubelet = await withDecrypted(
    operation,
    backup,
    access,
    async (file) => configMapIn(file, 'kube-system', 'kubelet-config')?.['kubelet'],
  )
  if (kubelet === undefined)
    warn(
      operation.report,
      "The backup's kubelet-config ConfigMap is missing or encrypted, so the hosts get default kubelet settings. To apply yours afterwards, run `kubeadm upgrade node phase kubelet-config` on each host, and restart its kubelet.",
    )
  const files = { ...masterFilesFormat.parse(record, `Backup ${backup.id}`), kubelet }
  const name = keys.masterFiles(backup.cluster).slice(keys.cluster(backup.cluster).length)
  return { ...state, [name]: masterFilesFormat.write(files) }
}
