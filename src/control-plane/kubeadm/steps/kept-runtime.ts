import { succeeds } from '../../../base/errors.ts'
import { type Host, HostCommandError } from '../../../base/exec/host.ts'
import { minorOf } from '../../../spec/kubernetes-version.ts'
import { keptRuntimeFolder as folder, ownFolder } from '../host/paths.ts'
import { copyBinary } from './kept-kubelet.ts'
import type { StepContext } from './step-context.ts'

/* A node that Holdfast has installed keeps the container runtime that it ran before its last upgrade. */

/** The binaries that share a version. The one that reports it is replaced last. */
const programs = { runc: ['runc'], containerd: ['containerd-shim-runc-v2', 'ctr', 'containerd'] }

export const runtimeBinaries: readonly string[] = Object.values(programs).flat()

export async function hasKeptRuntime(host: Host): Promise<boolean> {
  const { stdout } = await host.run(['sh', '-c', '[ ! -d "$1" ] || echo yes', 'sh', folder])
  return stdout !== ''
}

/** Call before the first binary is replaced. A resumed upgrade keeps the first copy. */
export async function keepRuntime(host: Host): Promise<void> {
  if (await hasKeptRuntime(host)) return
  const draft = `${folder}.partial`
  try {
    await host.run(['mkdir', '-p', draft])
    for (const name of runtimeBinaries) await copyBinary(host, `${ownFolder}/${name}`, `${draft}/${name}`)
  } catch (error) {
    await succeeds(host.run(['rm', '-rf', draft]))
    throw error
  }
  await host.run(['mv', '-T', draft, folder])
}

/** Undefined if the binary does not run. */
const versionOf = (host: Host, path: string): Promise<string | undefined> =>
  host.run([path, '--version']).then(
    ({ stdout }) => /\d+\.\d+\.\d+/.exec(stdout)?.[0],
    (error: unknown) =>
      error instanceof HostCommandError && error.exitStatus ? undefined : Promise.reject(error),
  )

/**
 * Goes back only within a minor version. A new minor version of containerd may migrate its storage formats, and only
 * upgrades are supported ("Upgrade Path" and "Not Covered" in its RELEASES.md). runc gets the same limit, because it has
 * to read the state that the newer one wrote for running containers. Those keep running while containerd restarts.
 */
export async function restoreRuntime({ progress, warn }: StepContext, host: Host): Promise<void> {
  if (!(await hasKeptRuntime(host))) return
  for (const [program, names] of Object.entries(programs)) {
    const kept = await versionOf(host, `${folder}/${program}`)
    const present = await versionOf(host, `${ownFolder}/${program}`)
    if (!kept) warn(`${host.name} keeps its ${program}, because the copy in ${folder} does not run`)
    else if (present && minorOf(present) !== minorOf(kept))
      warn(
        `${host.name} keeps ${program} ${present}, because ${kept} may be unable to read its data. If ${program} is at fault, reset the host and add it again.`,
      )
    else {
      progress(`installing ${program} ${kept}`)
      for (const name of names) await copyBinary(host, `${folder}/${name}`, `${ownFolder}/${name}`)
    }
  }
  await host.run(['systemctl', 'restart', 'containerd'])
}
