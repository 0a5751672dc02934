import { HoldfastError } from '../../../base/errors.ts'
import { download } from '../../../base/exec/remote-files.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import type { SalvageReport } from '../../../kube/etcd/salvage/salvage.ts'
import { encryptionFileIn } from '../../../kube/kubeadm/static-pod.ts'
import { manifestPlaces, manifestsIn, salvagedSnapshot } from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import type { StepContext } from '../steps/step-context.ts'

/** Salvages the damaged data in a directory on a host, which stays as it is, into a snapshot on this workstation. */
export async function fetchSalvage(
  { agents }: Pick<StepContext, 'agents'>,
  host: SshHost,
  request: { folder: string; omit: readonly string[] },
  file: string,
): Promise<SalvageReport> {
  try {
    const report = await agents.run(host, 'salvage-data', request)
    // Kubelets would stop every pod for such a cluster.
    if (!report.counts['namespaces'] && !report.counts['minions'])
      throw new HoldfastError(
        'nothing-left',
        `No cluster can be salvaged from ${request.folder} on ${host.name}`,
        {
          remedy: 'Look for a backup, or for the copy that `kubeadm upgrade` leaves in /etc/kubernetes/tmp.',
        },
      )
    await download(host, salvagedSnapshot, file)
    return report
  } finally {
    await host.run(['rm', '-f', salvagedSnapshot]).catch(() => {})
  }
}

/** The apiserver's EncryptionConfiguration, if it has one. */
export async function readEncryption(host: SshHost): Promise<string | undefined> {
  const pods = manifestsIn(await readFiles(host, manifestPlaces('kube-apiserver')))
  const path = encryptionFileIn(pods)
  return path ? (await readFiles(host, [path])).get(path) : undefined
}
