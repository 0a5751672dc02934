import { join } from 'node:path'
import { architecture } from '../../../src/assets/architecture.ts'
import { binariesRecipe, binariesRoot } from '../../../src/assets/debian/binaries.ts'
import { layerOf, writeImages } from '../../../src/assets/images.ts'
import { listTree } from '../../../src/assets/manifest.ts'
import { writeImage } from '../../../src/assets/oci-image.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import { assetContext, obtainLeaves } from '../../../src/assets/resolve.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { silent } from '../../../src/base/events.ts'
import { condaPackages } from '../../aws-emulator/installed.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'
import { importImage } from '../../e2e/support/ssh-hosts.ts'

/** Kubernetes from conda-forge, and etcd from Debian 13. */
export const oldest = { kubernetesVersion: '1.32.3', etcdVersion: '3.5.16' }

export const etcdRecipe = binariesRecipe(
  {
    name: 'test-etcd-3.5',
    title: 'etcd 3.5',
    suite: 'trixie',
    packages: ['etcd-client', 'etcd-server'],
    programs: ['/usr/bin/etcd', '/usr/bin/etcdctl'],
  },
  architecture(),
)

/**
 * Writes the images of a version that conda-forge has. Like Kubernetes' own image of etcd 3.5, this one has no etcdutl.
 * @param tags kubeadm asks for CoreDNS and pause by their tags, and they work with any version
 * @returns the folder with its programs
 */
export async function writeOlderImages(
  tags: { kubernetes: string; coredns: string; pause: string },
  cache: string,
  scratch: string,
): Promise<string> {
  const packages = ['server', 'node', 'client'].map((part) => `kubernetes-${part}=${tags.kubernetes}`)
  const programs = condaPackages(`kubernetes-${tags.kubernetes}`, ...packages)
  const context = await assetContext({ cache, report: silent })
  const newest = componentVersions(kubernetes.defaultVersion)
  const leaves = Object.entries(await obtainLeaves(newest, context)).map(([name, { dir }]) => [name, dir])
  const versions = { ...newest, ...tags }
  await writeImages(versions, { ...Object.fromEntries(leaves), kubernetes: programs }, scratch)
  const root = binariesRoot((await obtain(etcdRecipe, context)).dir)
  const files = listTree(root).map(
    ({ path }) => [path.replace('usr/bin/', 'usr/local/bin/'), join(root, path)] as const,
  )
  const reference = `registry.k8s.io/etcd:${oldest.etcdVersion}-0`
  await writeImage(
    { reference, architecture: architecture(), layer: await layerOf(files) },
    join(scratch, 'etcd.tar'),
  )
  // Since 1.33, conda-forge's programs need a loader, although they use no library.
  const loader = files.filter(([path]) => path.includes('ld-linux'))
  for (const name of ['kube-apiserver', 'kube-controller-manager', 'kube-scheduler']) {
    const layer = await layerOf([...loader, [`usr/local/bin/${name}`, join(programs, name)]])
    const image = {
      reference: `registry.k8s.io/${name}:v${tags.kubernetes}`,
      architecture: architecture(),
      layer,
    }
    await writeImage(image, join(scratch, `${name}.tar`))
  }
  return programs
}

/** Replaces kubeadm's packages and images. */
export async function installOldest(
  hosts: readonly TestHost[],
  cache: string,
  scratch: string,
  version = oldest.kubernetesVersion,
): Promise<void> {
  const tags = { kubernetes: version, coredns: '1.11.3', pause: '3.10' }
  const programs = await writeOlderImages(tags, cache, scratch)
  for (const one of hosts) {
    for (const name of ['kubeadm', 'kubelet', 'kubectl'])
      await one.host.upload(join(programs, name), `/usr/bin/${name}`, { mode: 0o755 })
    for (const { path } of listTree(scratch).filter((file) => file.path.endsWith('.tar')))
      await importImage(one, join(scratch, path))
  }
}
