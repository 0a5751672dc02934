import { messageWithRemedy } from '../../../base/errors.ts'
import { type Report, warn } from '../../../base/events.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { within } from '../../../base/time-limit.ts'
import { dataFolderIn } from '../../../kube/kubeadm/static-pod.ts'
import { certificatesIn } from '../../../state/pki/certificates.ts'
import { stateFolder } from '../host/paths.ts'
import { parsePrinted, printing, readFiles } from '../host/read-files.ts'
import { nodesAuthority } from '../manifests/needed-files.ts'
import type { StepContext } from '../steps/step-context.ts'
import type { FolderCopy, Survivor } from './rebuild.ts'

/** Prints the host's CA, and the directories with a member's data, newest first. */
const probe = `${printing}
file ${nodesAuthority}
for data; do shift; set -- "$@" "$data"/member/wal "$data"/set-aside-*/member/wal; done
text folders "$(ls -dt "$@" ${stateFolder}/etcd-2*/member/wal 2>/dev/null | sed 's,/member/wal$,,')"`

const probeTimeoutMs = 15_000
/** Includes installing the agent. */
const readTimeoutMs = 3 * 60_000

/**
 * Finds etcd data on hosts that are no longer masters or spares. A host that fails only causes a warning.
 * @param sources the masters and spares, which show what belongs to this cluster
 * @returns the copies, and the hosts that belong to another cluster
 */
export async function surveyFormerMasters(
  { agents }: Pick<StepContext, 'agents'>,
  hosts: readonly SshHost[],
  sources: readonly Survivor[],
  report: Report,
): Promise<{ copies: FolderCopy[]; foreign: SshHost[] }> {
  const authorities = (files: ReadonlyMap<string, string>) => certificatesIn(files.get(nodesAuthority) ?? '')
  const ours = (await Promise.all(sources.map(({ host }) => readFiles(host, [nodesAuthority])))).flatMap(
    authorities,
  )
  const clusterIds = sources.flatMap(({ followedId, copies }) => [
    followedId,
    ...copies.map(({ clusterId }) => clusterId),
  ])
  const dataFolders = new Set([dataFolderIn({}), ...sources.map(({ dataFolder }) => dataFolder)])
  const foreign: SshHost[] = []

  async function copiesOn(host: SshHost): Promise<FolderCopy[]> {
    const { stdout } = await host.run(['sh', '-c', probe, 'sh', ...dataFolders], {
      timeoutMs: probeTimeoutMs,
    })
    const printed = parsePrinted(stdout)
    const [folders, theirs] = [printed.get('folders')?.split('\n'), authorities(printed)]
    if (theirs.length > 0 && !theirs.some((one) => ours.includes(one))) {
      foreign.push(host)
      throw new Error("it has another cluster's CA")
    }
    if (!folders) return []
    const { copies, errors } = await within(readTimeoutMs, agents.run(host, 'old-copies', { folders }))
    for (const error of errors) warn(report, `Cannot read the etcd data on ${host.name} in ${error}`)
    return copies.map((copy) => {
      const isForeign = !copy.clusterId || !clusterIds.includes(copy.clusterId)
      // Only the indexes of the same attempt are compared.
      return { ...copy, where: host.name, isOnWorker: true, isForeign, attempt: isForeign ? 0 : copy.attempt }
    })
  }

  const found = await mapLimit(hosts, hostsAtOnce, (host) =>
    copiesOn(host).catch((error: unknown) => {
      warn(report, `${host.name} was not searched for etcd data: ${messageWithRemedy(error)}`)
      return []
    }),
  )
  return { copies: found.flat(), foreign }
}
