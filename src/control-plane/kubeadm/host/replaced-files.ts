/** A host gets back the files that Holdfast's installation of Kubernetes replaced, such as Podman's CNI plugins. */
import { join } from 'node:path'
import { cniPlugins } from '../../../assets/catalog.ts'
import type { Host } from '../../../base/exec/host.ts'
import { realMachineFiles } from '../../../clouds/machine-archive.ts'
import { ownFolder, replacedSuffix } from './paths.ts'

const installedIn = (root: string): string[] =>
  [...Object.keys(realMachineFiles), ...cniPlugins.map((name) => `opt/cni/bin/${name}`)].map((path) =>
    join(root, path),
  )

/** Links count, even if they lead nowhere. */
async function existing(host: Host, paths: readonly string[]): Promise<string[]> {
  const { stdout } = await host.run(['sh', '-c', 'ls -d "$@" 2>/dev/null || :', 'sh', ...paths])
  return stdout.split('\n').filter(Boolean)
}

/** Call before the installation. Once that has begun, the files may be Holdfast's, so a rerun keeps nothing. */
export async function keepReplacedFiles(host: Host, root = '/'): Promise<void> {
  const begun = join(root, ownFolder)
  const found = await existing(host, [begun, ...installedIn(root)])
  if (found.includes(begun)) return
  for (const path of found) await host.run(['cp', '-aT', '--remove-destination', path, path + replacedSuffix])
  await host.run(['install', '-d', '-m', '755', begun])
}

/** Call after the installation was removed. */
export async function returnReplacedFiles(host: Host, root = '/'): Promise<void> {
  const copies = installedIn(root).map((path) => path + replacedSuffix)
  for (const copy of await existing(host, copies))
    await host.run(['mv', '-fT', copy, copy.slice(0, -replacedSuffix.length)])
}
