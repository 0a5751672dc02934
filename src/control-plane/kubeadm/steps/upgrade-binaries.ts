import { readdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { imageReferences } from '../../../assets/images.ts'
import { componentVersions } from '../../../assets/versions.ts'
import { messageOf } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { sha256OfFile } from '../../../base/exec/local.ts'
import { importImageCommand } from '../../../clouds/machine-archive.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { heldPackages, holdPackages, installPackages, type WantedPackages } from '../host/packages.ts'
import { ownFolder, upgradeFolder } from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import { keepRuntime, runtimeBinaries } from './kept-runtime.ts'
import type { StepContext } from './step-context.ts'

const importTimeoutMs = 15 * 60_000

const holdsFile = inKubernetes(`${upgradeFolder}/held-packages`)

const recordedHolds = async (host: Host): Promise<string[]> =>
  (await readFiles(host, [holdsFile])).get(holdsFile)?.split('\n').filter(Boolean) ?? []

/** An interrupted installation may have lifted them. */
export const restorePackageHolds = async (host: Host): Promise<void> =>
  holdPackages(host, await recordedHolds(host))

export async function upgradePackages(
  context: StepContext,
  host: Host,
  wanted: WantedPackages | undefined,
): Promise<void> {
  if (!wanted) return restorePackageHolds(host)
  context.progress(`installing ${wanted.names.join(' and ')} with ${wanted.manager}`)
  const held = [...new Set([...(await recordedHolds(host)), ...(await heldPackages(host, wanted.manager))])]
  await host.writeFile(holdsFile, held.join('\n'))
  await installPackages(host, wanted)
  await holdPackages(host, held)
}

/** Containers keep running while containerd restarts. */
export async function upgradeRuntime(context: StepContext, host: Host, version: string): Promise<void> {
  const { binDir, cniDir } = await context.assets(host, version)
  const files = [
    ...runtimeBinaries.map((name) => [join(binDir, name), join(ownFolder, name)] as const),
    ...(await readdir(cniDir)).map((name) => [join(cniDir, name), join('/opt/cni/bin', name)] as const),
  ]
  const { stdout } = await host.run([
    'sh',
    '-c',
    'sha256sum "$@" 2>/dev/null || :',
    'sh',
    ...files.map(([, path]) => path),
  ])
  const changed: typeof files = []
  for (const file of files) if (!stdout.includes(await sha256OfFile(file[0]))) changed.push(file)
  if (changed.length > 0 && !context.goesBack)
    await keepRuntime(host).catch((error: unknown) =>
      context.warn(`The upgrade of the runtime on ${host.name} may not be revertible: ${messageOf(error)}`),
    )
  for (const [source, path] of changed) {
    context.progress(`copying ${basename(path)}`)
    await host.upload(source, path, { mode: 0o755 })
  }
  await host.run(['systemctl', 'restart', 'containerd'])
}

export async function copyBinaries(
  context: StepContext,
  host: Host,
  version: string,
  names: readonly string[],
): Promise<void> {
  const { binDir } = await context.assets(host, version)
  for (const name of names) {
    context.progress(`copying ${name}`)
    await host.upload(join(binDir, name), join(ownFolder, name), { mode: 0o755 })
  }
}

export async function copyImages(context: StepContext, host: Host, version: string): Promise<void> {
  const { imagesDir } = await context.assets(host, version)
  const { stdout } = await host.run(['ctr', '--namespace', 'k8s.io', 'images', 'list', '--quiet'])
  const present = stdout.split('\n')
  for (const [name, reference] of Object.entries(imageReferences(componentVersions(version)))) {
    if (present.includes(reference)) continue
    context.progress(`copying the ${name} image`)
    const archive = `/var/lib/holdfast/${name}.tar`
    await host.upload(join(imagesDir, `${name}.tar`), archive)
    await host.run([...importImageCommand, archive], { timeoutMs: importTimeoutMs })
    await host.run(['rm', archive])
  }
}
