import { etcdToolsFolder } from '../../../agent/command.ts'
import { HoldfastError } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { isComponent } from '../../../control-plane/kubeadm/agent/static-pods.ts'

type Component = 'etcd' | 'kube-apiserver'

/** A process may end while it is read. */
const listing =
  'cd /proc; grep -saHE "etcd|kube-apiserver|pod|^Uid:" [0-9]*/cmdline [0-9]*/cgroup [0-9]*/status || true'

/** Finds a static pod's process in the output of `listing`. Pure. */
export function pidIn(listed: string, component: Component): string | undefined {
  const files = new Map<string, string>()
  for (const [, file = '', line] of listed.matchAll(/(?<=^|\n)(\d+\/\w+):([^\n]*)/g))
    files.set(file, `${files.get(file) ?? ''}${line}\n`)
  const textOf = (pid: string, name: string): string => files.get(`${pid}/${name}`) ?? ''
  return [...files.keys()]
    .map((file) => file.replace(/\/.*/, ''))
    .find((pid) =>
      isComponent(component, {
        words: textOf(pid, 'cmdline').split('\0'),
        cgroup: textOf(pid, 'cgroup'),
        status: textOf(pid, 'status'),
      }),
    )
}

/**
 * A path through which a master can start a program of its control plane. They exist only in images, so the path leads
 * through a running container.
 * @throws HoldfastError `snapshot-not-opened`
 */
export async function runningProgram(host: Host, name: Component | 'etcdutl'): Promise<string> {
  const component = name === 'etcdutl' ? 'etcd' : name
  const pid = pidIn((await host.run(['sh', '-c', listing])).stdout, component)
  if (pid === undefined)
    throw new HoldfastError('snapshot-not-opened', `${component} is not running on ${host.name}`, {
      remedy: 'Name another master with --on, or open the snapshot on a computer with Linux.',
    })
  if (name !== 'etcdutl') return `/proc/${pid}/exe`
  const programs = `/proc/${pid}/root/usr/local/bin`
  // Kubernetes' images before etcd 3.6.5 lack it. Holdfast provides one for 3.6, and in 3.5, etcdctl has the same command.
  for (const path of [`${programs}/etcdutl`, `${etcdToolsFolder}/etcdutl`])
    if (await host.run(['test', '-x', path]).catch(() => undefined)) return path
  return `${programs}/etcdctl`
}
