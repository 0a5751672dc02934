import type { KubeadmProvider } from '../../control-plane/kubeadm/provider.ts'
import type { Operation } from '../operation.ts'

/** For the commands that only existing hosts have. */
export const kubeadmOnHosts = async (operation: Operation): Promise<KubeadmProvider> =>
  (await operation.controlPlaneProvider('hosts')) as KubeadmProvider
