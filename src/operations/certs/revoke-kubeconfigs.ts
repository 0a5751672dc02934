import { revokeAdministrators } from '../../kube/api/administrators.ts'
import { withAdministrators } from '../access/admin-entry.ts'
import { backUpAfter } from '../backups/backups.ts'
import type { Cluster, Operation } from '../operation.ts'

/** Every kubeconfig that was exported until now stops working. */
export async function revokeExported(operation: Operation, cluster: Cluster): Promise<void> {
  await withAdministrators(operation, cluster, revokeAdministrators)
  await backUpAfter(operation, cluster, 'The kubeconfigs are revoked, but not in the newest backup')
}
