import { parseKubernetesYaml } from '../../base/kubernetes-yaml.ts'
import { type ComponentName, componentNames, unitNames } from '../../core/quorum/components.ts'

/** By the name of its static pod. kubeadm calls the main member `etcd`. */
const components = new Map<string, ComponentName>([
  ...componentNames.filter((name) => !unitNames.includes(name)).map((name) => [name, name] as const),
  ['etcd', 'etcd-main'],
])

export interface ManifestCopy {
  path: string
  component: ComponentName
}

/**
 * kubelet reads every file in its folder that does not begin with a dot. So a copy of a manifest keeps a component
 * running after the real one was removed, or takes its place.
 * @param files the names in `folder`
 */
export async function manifestCopies(
  folder: string,
  files: readonly string[],
  read: (path: string) => Promise<string>,
): Promise<ManifestCopy[]> {
  const copies: ManifestCopy[] = []
  for (const file of files) {
    const isOwn = file.endsWith('.yaml') && components.has(file.slice(0, -'.yaml'.length))
    if (isOwn || file === '' || file.startsWith('.')) continue
    const path = `${folder}/${file}`
    // kubelet ignores folders, and files that are no pods.
    const name = await read(path)
      .then((text) => parseKubernetesYaml<{ metadata: { name: string } }>(text).metadata.name)
      .catch(() => '')
    const component = components.get(name)
    if (component) copies.push({ path, component })
  }
  return copies
}

export const describeCopies = (copies: readonly ManifestCopy[]): string =>
  copies.map(({ path, component }) => `${path} is a second manifest of ${component}`).join(', ')
