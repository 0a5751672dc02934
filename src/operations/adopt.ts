import { openAccess, type SshSettings } from '../clouds/hosts/access.ts'
import { adoptionProblems, declarationOf } from '../clouds/hosts/adoption.ts'
import { readHostFacts } from '../clouds/hosts/host-facts.ts'
import type { SeenCluster } from '../clouds/hosts/look.ts'
import { HoldfastError, InvalidInputError } from '../common/errors.ts'
import { writeCluster } from '../spec/write.ts'
import { keys } from '../store/keys.ts'
import { checkWritable } from '../store/open.ts'
import { readDeclared } from './declared.ts'
import type { Operation } from './operation.ts'
import { ownEtcdOf } from './own-etcd.ts'

export interface AdoptOptions {
  cluster: string
  address: string
  ssh: SshSettings
}

/**
 * Looks at a cluster that kubeadm made and records how to reach its hosts. Changes nothing on them, so it can be
 * repeated at any time, also from another computer.
 * @throws InvalidInputError with everything that keeps Holdfast from managing it. Nothing was recorded then.
 */
export async function adoptCluster(operation: Operation, options: AdoptOptions): Promise<SeenCluster> {
  const { cluster, address, ssh } = options
  const { store } = operation
  await checkWritable(store)
  const present = await store.get(keys.clusterSpec(cluster))
  if (present && !/^ {2}cloud: hosts$/m.test(present.value)) {
    throw new HoldfastError('cluster-exists', `Cluster ${cluster} already exists`, {
      remedy: 'Choose another name with --name.',
      exitCode: 4,
    })
  }
  const first = { name: address, address, role: 'master' as const, ...ssh }
  const access = openAccess(cluster, [first], operation)
  try {
    const { manifests } = await readHostFacts(access.hostOf(address, address))
    if (!manifests.includes('kube-apiserver')) {
      throw new HoldfastError('cluster-not-supported', `${address} is not a kubeadm master`, {
        remedy: 'Name a host that has /etc/kubernetes/manifests/kube-apiserver.yaml.',
        exitCode: 2,
      })
    }
    const seen = await access.look()
    const problems = adoptionProblems(seen)
    if (problems.some(({ severity }) => severity === 'error'))
      throw new InvalidInputError(`Holdfast cannot manage this cluster`, problems, 'Nothing was changed.')
    for (const { message } of problems) operation.report({ type: 'warning', message })
    const own = seen.nodes.find((node) => node.address === address)?.name
    const declared = declarationOf(cluster, seen, (name, internal) => ({
      ...ssh,
      address: name === own ? address : internal,
    }))
    await store.put(keys.clusterSpec(cluster), writeCluster(declared))
    return seen
  } finally {
    await access.close()
  }
}

/** Forgets a cluster and stops its automatic backups. Its hosts keep running. @throws HoldfastError `not-on-hosts`. */
export async function releaseCluster(operation: Operation, cluster: string): Promise<void> {
  const { store } = operation
  const { declaration } = await readDeclared(store, cluster)
  if (!declaration.cluster.spec.hosts) {
    throw new HoldfastError('not-on-hosts', `The machines of ${cluster} are not existing hosts`, {
      remedy: `Use \`holdfast delete cluster ${cluster}\` to delete it.`,
      exitCode: 2,
    })
  }
  const own = await ownEtcdOf(operation, cluster)
  await own?.release()
  for (const key of await store.list(keys.cluster(cluster))) await store.delete(key)
}
