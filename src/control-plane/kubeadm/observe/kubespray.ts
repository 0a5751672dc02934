import type { Problem } from '../../../base/errors.ts'
import type { SeenCluster } from './observe.ts'

/** Kubespray writes these into /etc/kubernetes on every node. kubeadm keeps kubelet's files in /var/lib/kubelet. */
const ownFiles = ['kubelet.env', 'kubelet-config.yaml']

/** Its playbooks would undo Holdfast's changes, and its workers reach the API through a proxy on Holdfast's port. Pure. */
export function kubesprayProblems(
  { facts }: Pick<SeenCluster, 'facts'>,
  severity: Problem['severity'],
): Problem[] {
  if (![...facts.values()].some(({ files }) => ownFiles.every((file) => files.includes(file)))) return []
  return [
    {
      severity,
      path: 'cluster',
      message: 'Kubespray manages this cluster, so Holdfast can only validate it and take backups by hand',
      remedy: "Change its masters, load balancers and version with Kubespray's playbooks.",
    },
  ]
}
