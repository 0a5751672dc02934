import type { EtcdFiles } from '../../../agent/etcd/client-pki.ts'
import { HoldfastError } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { flagIn, type Manifests } from '../../../kube/kubeadm/static-pod.ts'
import { guardFile, manifestPlaces, manifestsIn } from './paths.ts'
import { readFiles } from './read-files.ts'

/** Only a master with kubeadm's own etcd has one of these, even if it has lost its etcd manifest. */
export const memberMarks = [inKubernetes('pki/etcd/server.crt'), guardFile]

/** The etcd that a master's apiserver uses, unless kubeadm runs it. kubeadm mounts its files at their host paths. Pure. */
export function externalEtcdIn(
  pods: Manifests,
  exists: (path: string) => boolean,
): { urls: string[]; files: EtcdFiles } | undefined {
  if (pods.etcd || memberMarks.some(exists)) return undefined
  const flag = (name: string): string => flagIn(pods, 'kube-apiserver', `etcd-${name}`) ?? ''
  const files = { ca: flag('cafile'), clientCert: flag('certfile'), clientKey: flag('keyfile') }
  const isDefault =
    flag('servers') === 'https://127.0.0.1:2379' && files.ca === inKubernetes('pki/etcd/ca.crt')
  return flag('servers') && !isDefault ? { urls: flag('servers').split(','), files } : undefined
}

export const externalEtcdError = (): HoldfastError =>
  new HoldfastError(
    'cluster-not-supported',
    'This cluster has external etcd, so Holdfast can only validate it and take manual backups',
    { remedy: "Change or recover it with the tool that installed it, such as Kubespray's playbooks." },
  )

/** Needs neither the API nor etcd. @throws HoldfastError `cluster-not-supported` */
export async function refuseExternalEtcd(masters: readonly Host[]): Promise<void> {
  const asked = masters.map(async (host) => {
    const found = await readFiles(host, [
      ...memberMarks,
      ...['etcd', 'kube-apiserver'].flatMap(manifestPlaces),
    ])
    const pods = manifestsIn(found)
    if (!pods['kube-apiserver']) throw new Error('it has no apiserver')
    return externalEtcdIn(pods, (path) => found.has(path))
  })
  if (!(await Promise.any(asked).catch(() => undefined))) return
  // One damaged master must not block the repair of a cluster.
  const answers = await Promise.allSettled(asked)
  if (answers.every((one) => one.status === 'rejected' || one.value)) throw externalEtcdError()
}
