import type { Problem } from '../../../base/errors.ts'
import { error, warning } from '../../../base/problems.ts'
import { takesFlags } from '../manifests/etcd-guard.ts'
import type { SeenCluster } from '../observe/observe.ts'

/** What the restart of a master that could found an empty etcd would break. Pure. */
export const guardProblems = ({ nodes, facts }: SeenCluster, guarded: readonly string[]): Problem[] =>
  nodes.flatMap(({ name, canFoundEtcd, manifests }) => {
    if (!guarded.includes(name) || !canFoundEtcd) return []
    const manifest = facts.get(name)?.pods.etcd
    if (manifest && !takesFlags(manifest))
      return error(
        `nodes.${name}`,
        `etcd on ${name} needs --initial-cluster-state=existing, but its manifest starts it through another program or with --config-file`,
        'Let `command` begin with etcd, followed by one flag per entry, as kubeadm writes it.',
      )
    if (!manifests.some((one) => one.includes('kube-vip'))) return []
    return warning(
      `nodes.${name}`,
      `kube-vip on ${name} gives up its address while the apiserver there restarts`,
      'Unless another master runs kube-vip, its clients lose the API for that time. Choose a time that allows that.',
    )
  })
