import { kubernetes } from '../../base/constants.ts'
import { error, type Problem } from '../../base/errors.ts'
import { asStep } from '../../base/events.ts'
import type { Host } from '../../base/exec/host.ts'
import { hostsAtOnce, mapLimit } from '../../base/pool.ts'
import { installAdvice, installKubeadm } from '../../control-plane/kubeadm/host/packages.ts'
import { type Installation, readInstallation } from '../../control-plane/kubeadm/observe/installation.ts'
import type { ObservedCluster } from '../../control-plane/kubeadm/observe/observe.ts'
import { compareVersions, minorOf } from '../../spec/kubernetes-version.ts'
import { withOperationLock } from '../lock.ts'
import type { Cluster, Operation } from '../operation.ts'

/** Every node needs the next version's kubeadm before an upgrade to that version can be planned. */

export interface KubeadmRequest {
  operation: Operation
  cluster: Cluster
  observed: ObservedCluster | undefined
  options: { apply: boolean; installsKubeadm: boolean }
}

type Installed = Installation & { host: Host }

/** @returns the version to upgrade to, or else what is missing. An intermediate version is that of the nodes' kubeadm. */
export async function provideKubeadm(
  { operation, cluster, observed, options }: KubeadmRequest,
  next: string,
  isLast: boolean,
): Promise<string | { problems: Problem[]; notes: string[] }> {
  const nodes = observed?.nodes.filter(({ unreachable }) => !unreachable) ?? []
  const read = (): Promise<Installed[]> =>
    mapLimit(nodes, hostsAtOnce, async ({ name }) => {
      const host = await cluster.cloud.host(name)
      return { ...(await readInstallation(host)), host }
    })
  const lacksIt = ({ isOwn, programs: { kubeadm = '' } }: Installed): boolean =>
    !isOwn && (minorOf(kubeadm) !== minorOf(next) || compareVersions(kubeadm, next) < 0)
  const version = isLast ? next : `${next}.*`
  let all = await read()
  const lacking = all.filter(lacksIt)
  const canGet = ({ manager, programs: { kubeadm = '' } }: Installed): boolean =>
    options.installsKubeadm && !!manager && compareVersions(kubeadm, next) < 0
  const problems = lacking.filter((one) => !canGet(one)).map((one) => missingKubeadm(one, next, version))
  if (problems.length > 0) return { problems, notes: [] }
  if (lacking.length > 0) {
    const title = `Install kubeadm ${next} on ${lacking.map(({ host }) => host.name).join(', ')}`
    if (!options.apply)
      return {
        problems,
        notes: [
          `${title} first, and point their package repository at that version. The other checks follow that.`,
        ],
      }
    await withOperationLock(operation, cluster.name, () =>
      asStep(operation.report, 'kubeadm', title, () =>
        mapLimit(lacking, hostsAtOnce, ({ host, manager, repositories }) =>
          installKubeadm(host, { manager: manager ?? 'apt', names: ['kubeadm'], version }, repositories),
        ),
      ),
    )
    all = await read()
  }
  if (isLast) return next
  const installed = all.flatMap(({ isOwn, programs }) => (isOwn ? [] : (programs.kubeadm ?? [])))
  // An interrupted upgrade keeps its version.
  const chosen = [
    cluster.declaration.cluster.spec.kubernetesVersion,
    ...installed.toSorted(compareVersions),
    ...kubernetes.supportedVersions,
  ].find((one) => minorOf(one) === next)
  const remedy = `Upgrade to a patch release of ${next} first, with --kubernetes-version.`
  return (
    chosen ?? {
      problems: [error('cluster.spec.kubernetesVersion', `Kubernetes ${next} cannot be skipped`, remedy)],
      notes: [],
    }
  )
}

function missingKubeadm(
  { host, manager, repositories, programs }: Installed,
  next: string,
  version: string,
): Problem {
  return error(
    `nodes.${host.name}`,
    `${host.name} has kubeadm ${programs.kubeadm ?? 'missing'}, and needs ${next} first`,
    manager
      ? `${installAdvice({ manager, names: ['kubeadm'], version }, repositories)} With --install-kubeadm, Holdfast does that for each version.`
      : `Replace kubeadm and kubelet with a patch release of ${minorOf(next)}, without restarting kubelet. Then rerun the command.`,
  )
}
