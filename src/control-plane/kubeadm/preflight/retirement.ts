import { error, HoldfastError, messageOf, type Problem, tryCall } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { isLoginError } from '../../../base/exec/ssh-errors.ts'
import { type HostNode, masterManifests } from '../../../core/plan/host-node.ts'
import { inKubernetes, isWithin, kubernetesFolder } from '../../../kube/kubeadm/paths.ts'
import {
  containersOf,
  dataFolderIn,
  mountsOf,
  parsePod,
  type StaticPod,
} from '../../../kube/kubeadm/static-pod.ts'
import type { HostFacts } from '../host/facts.ts'
import { kubeVipImage } from '../host/kube-vip.ts'
import { manifestsFolder } from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import { runningKubeVip } from '../manifests/kube-vip.ts'
import { deletedWithMaster } from '../manifests/needed-files.ts'
import type { ObservedCluster } from '../observe/observe.ts'

/**
 * Other static pods keep running on a demoted master, but lose its files. Only kube-vip is stopped, which is safe
 * while another master runs it. Changes nothing.
 */
export async function retirementProblems(
  hostOf: (name: string, address: string) => Host,
  { nodes, facts }: ObservedCluster,
  leaving: readonly string[],
): Promise<Problem[]> {
  const keepsVip = nodes.some(
    ({ name }) => !leaving.includes(name) && runningKubeVip(facts.get(name)).length > 0,
  )
  const found = nodes.map(async (node) => {
    const { name, internalIp } = node
    const refusal = leaving.includes(name) && (await liveNodeError(hostOf, node))
    if (refusal) return [error(`nodes.${name}`, refusal.message, refusal.remedy)]
    const own = facts.get(name)
    const paths = own && leaving.includes(name) ? otherManifests(own) : []
    if (!own || paths.length === 0) return []
    try {
      const manifests = await readFiles(hostOf(name, internalIp), paths)
      return [...manifests].flatMap(([path, text]) => {
        const file = deletedMountOf(podIn(text), own)
        if (!file || (keepsVip && kubeVipImage.test(text))) return []
        return error(
          `nodes.${name}`,
          `the static pod ${path} on ${name} mounts ${file}, which only masters keep`,
          `Move the manifest aside on ${name}. If the cluster needs that pod, run it on the other masters first.`,
        )
      })
    } catch (failure) {
      const remedy = 'Fix the cause, then rerun the command.'
      return [error(`nodes.${name}`, `its static pods cannot be read: ${messageOf(failure)}`, remedy)]
    }
  })
  return (await Promise.all(found)).flat()
}

/**
 * An unreachable node is removed without being drained or stopped, which a failed login must not cause. A reinstalled
 * host also refuses logins, so the cluster's view decides whether the node is running.
 */
export async function liveNodeError(
  hostOf: (name: string, address: string) => Host,
  { name, internalIp, unreachable, notReady, member, memberError }: HostNode,
): Promise<HoldfastError | undefined> {
  const isRunning = !notReady || (member === 'voter' && !memberError)
  if (!unreachable || !isRunning) return undefined
  const failure = await hostOf(name, internalIp)
    .run(['true'])
    .catch((why: unknown) => why)
  if (!isLoginError(failure)) return undefined
  return new HoldfastError(failure.code, `${name} is still running. ${failure.message}`, {
    remedy: `${failure.remedy} To remove it without logging in, shut it down and wait until its node is NotReady.`,
  })
}

/** kubelet reads every file that does not begin with a dot, regardless of its extension. */
export const otherManifests = ({ files }: HostFacts): string[] =>
  files
    .filter((file) => /^manifests\/[^./][^/]*$/.test(file))
    .map(inKubernetes)
    .filter((path) => !masterManifests.some((component) => path === `${manifestsFolder}/${component}.yaml`))

/** kubelet ignores a file that is not a pod. */
export function podIn(text: string): StaticPod {
  return tryCall(() => parsePod(text)) ?? {}
}

export function deletedMountOf(
  pod: StaticPod,
  { copied, pods }: Pick<HostFacts, 'copied' | 'pods'>,
): string | undefined {
  const deleted = [...deletedWithMaster(copied), ...(pods.etcd ? [dataFolderIn(pods)] : [])]
  // A pod that mounts /etc or the whole disk does not depend on these files.
  const isLost = (path: string): boolean =>
    deleted.some((file) => file === path || (isWithin(path, kubernetesFolder) && isWithin(file, path)))
  return containersOf(pod)
    .flatMap((container) => mountsOf(pod, container))
    .find(({ hostPath }) => isLost(hostPath))?.hostPath
}
