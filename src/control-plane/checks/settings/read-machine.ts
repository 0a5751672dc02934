import { posix } from 'node:path'
import type { Host } from '../../../base/exec/host.ts'
import { filesIn, printFiles, runProbes, textOf } from '../../../base/exec/probes.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { type Flag, flagsOf } from '../../../kube/kubeadm/static-pod.ts'
import { componentFolder } from '../../../kube/settings/component.ts'
import { quoted } from '../machines/endpoints.ts'

/** The places on a machine where settings take effect. */
export interface MachineState {
  /** The SHA-256 of each file that was asked for and exists. */
  digests: ReadonlyMap<string, string>
  /** Lacks those that cannot be read. */
  sysctls: ReadonlyMap<string, string>
  /** The control plane's manifests, and the files generated for the apiserver, by path. */
  texts: ReadonlyMap<string, string>
  processes: readonly { program: string; flags: readonly Flag[] }[]
}

/** With seats, a master has two etcd members. */
export const manifestsOf = (program: string): string[] =>
  (program === 'etcd' ? ['etcd', 'etcd-main', 'etcd-events'] : [program]).map((name) =>
    inKubernetes(`manifests/${name}.yaml`),
  )

const programs = ['etcd', 'kube-apiserver', 'kube-controller-manager', 'kube-scheduler']
/** The kernel keeps 15 characters of a name. */
const processNames = [...programs, 'kubelet'].map((name) => name.slice(0, 15)).join('|')

/** The contents of declared files may be secret, so only their digests leave the machine. Changes nothing. */
export async function readMachineState(
  host: Host,
  { files, sysctls }: Record<'files' | 'sysctls', readonly string[]>,
): Promise<MachineState> {
  const sysctlPath = (name: string): string => `/proc/sys/${name.replaceAll('.', '/')}`
  const probes = {
    digests: printFiles(files.map(quoted).join(' '), 'sha256sum'),
    sysctls: printFiles(sysctls.map((name) => quoted(sysctlPath(name))).join(' '), 'cat'),
    texts: printFiles(`${programs.flatMap(manifestsOf).join(' ')} ${componentFolder}/*`),
    processes: printFiles(`$(grep -lsxE '${processNames}' /proc/[0-9]*/comm | sed 's/comm$/cmdline/')`),
  }
  const answers = await runProbes(host, probes)
  const read = (name: keyof typeof probes): Map<string, string> => {
    if (!answers.has(name)) throw new Error(`reading its ${name} timed out`)
    if (answers.get(name)?.ok === false) throw new Error(`cannot read its ${name}: ${textOf(answers, name)}`)
    return new Map([...filesIn(answers, name)].map(([path, { text }]) => [path, text]))
  }
  const values = read('sysctls')
  return {
    digests: new Map([...read('digests')].map(([path, line]) => [path, line.replace(/\s.*/s, '')])),
    sysctls: new Map(
      sysctls.flatMap((name) => {
        // A write-only sysctl prints nothing, and an empty one prints a line break.
        const value = values.get(sysctlPath(name))
        return value ? [[name, value]] : []
      }),
    ),
    texts: read('texts'),
    processes: [...read('processes').values()].map((line) => {
      const command = line.replace(/\0$/, '').split('\0')
      return { program: posix.basename(command[0] ?? ''), flags: flagsOf({ command }) }
    }),
  }
}
