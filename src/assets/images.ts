import { basename, join } from 'node:path'
import { rootCertificates } from 'node:tls'
import { fileURLToPath } from 'node:url'
import { binariesRoot } from './debian/binaries.ts'
import { listTree } from './manifest.ts'
import { type ImageContent, writeImage } from './oci-image.ts'
import { fileEntry, type TarEntry, textEntry, withFolders } from './tar.ts'
import { type ComponentVersions, etcdTags } from './versions.ts'

const registry = 'registry.k8s.io'

/** The images preloaded on every machine, under the names that kubeadm expects. */
export const imageReferences = (versions: ComponentVersions): Record<string, string> => ({
  'kube-apiserver': `${registry}/kube-apiserver:v${versions.kubernetes}`,
  'kube-controller-manager': `${registry}/kube-controller-manager:v${versions.kubernetes}`,
  'kube-scheduler': `${registry}/kube-scheduler:v${versions.kubernetes}`,
  'kube-proxy': `${registry}/kube-proxy:v${versions.kubernetes}`,
  etcd: `${registry}/etcd:${versions.etcd}-0`,
  coredns: `${registry}/coredns/coredns:v${versions.coredns}`,
  pause: `${registry}/pause:${versions.pause}`,
})

/** The assets that the images are built from. */
export const imageSources = ['kubernetes', 'etcd', 'coredns', 'pause', 'proxy-tools', 'nft'] as const

/** The directory of each source asset. */
export type ImageSources = Readonly<Record<(typeof imageSources)[number], string>>

export const nftScript = fileURLToPath(new URL('../../assets/nft.sh', import.meta.url))

type LayerFile = readonly [path: string, source: string]

/** Writes one OCI archive per image into `dir`, as `NAME.tar`. */
export async function writeImages(
  versions: ComponentVersions,
  sources: ImageSources,
  dir: string,
): Promise<void> {
  const { architecture } = versions
  for (const [name, reference] of Object.entries(imageReferences(versions))) {
    // A host without a registry must still be able to join or restore the cluster of an earlier release.
    const formerTags = name === 'etcd' ? etcdTags(versions.etcd).slice(1) : []
    const aliases = formerTags.map((tag) => `${registry}/etcd:${tag}`)
    await writeImage(
      { reference, aliases, architecture, ...(await imageContent(name, sources)) },
      join(dir, `${name}.tar`),
    )
  }
}

async function imageContent(
  name: string,
  sources: ImageSources,
): Promise<Omit<ImageContent, 'reference' | 'architecture'>> {
  switch (name) {
    case 'etcd': {
      const names = ['etcd', 'etcdctl', 'etcdutl']
      return {
        layer: await layerOf(names.map((binary) => [`usr/local/bin/${binary}`, join(sources.etcd, binary)])),
      }
    }
    case 'coredns': {
      const layer = await layerOf([['coredns', join(sources.coredns, 'coredns')]])
      // `forward . tls://…` needs root CAs. These are Mozilla's, which ship with Node.
      const authorities = textEntry('etc/ssl/cert.pem', `${rootCertificates.join('\n')}\n`)
      return {
        layer: [...layer, { kind: 'directory', path: 'etc/ssl' }, authorities],
        entrypoint: ['/coredns'],
      }
    }
    case 'pause': {
      const root = binariesRoot(sources.pause)
      const layer = await layerOf([
        ['bin/busybox', join(root, 'bin/busybox')],
        ['bin/pause', join(root, 'usr/bin/catatonit')],
      ])
      const pause = textEntry('pause', pauseScript, 0o755)
      return { layer: [...layer, pause], entrypoint: ['/pause'], user: '65535:65535' }
    }
    default: {
      const binary: LayerFile = [`usr/local/bin/${name}`, join(sources.kubernetes, name)]
      const layer =
        name === 'kube-proxy'
          ? [...(await layerOf([...proxyTools(sources), binary])), protocolNames]
          : await layerOf([binary])
      return { layer, entrypoint: [`/usr/local/bin/${name}`] }
    }
  }
}

/** /pause is also used as an explicit container command. `kubeadm upgrade` waits for a Job that runs it with `-v`. */
const pauseScript = `#!/bin/busybox sh
[ "$1" != -v ] || exec /bin/pause -V
exec /bin/pause -P
`

/**
 * Without this file, nft lists `6` where kube-proxy wrote `tcp`. kube-proxy then treats its own entries as stale and
 * deletes all Service rules, on every restart and once an hour.
 */
const protocolNames = textEntry('etc/protocols', 'tcp 6 TCP\nudp 17 UDP\nsctp 132 SCTP\n')

const filesOf = (dir: string, place: (path: string) => string): LayerFile[] =>
  listTree(binariesRoot(dir)).map(({ path }) => [place(path), join(binariesRoot(dir), path)])

/** nft, its libraries and the loader `ld.so` in one directory, so that it is independent of the system libc. */
export const nftFiles = (asset: string, folder: string): LayerFile[] =>
  filesOf(asset, (path) => `${folder}/${basename(path).replace(/^ld-linux.*/, 'ld.so')}`)

/** The layout that assets/nft.sh expects. */
function proxyTools(sources: ImageSources): LayerFile[] {
  return [
    ...filesOf(sources['proxy-tools'], (path) => (path === 'usr/sbin/nft' ? `${path}.old` : path)),
    ...nftFiles(sources.nft, 'opt/nft'),
    ['usr/sbin/nft', nftScript],
  ]
}

/** A layer with the executables, their parent directories and an empty /tmp. */
export async function layerOf(files: readonly LayerFile[]): Promise<TarEntry[]> {
  const entries = await Promise.all(files.map(([path, source]) => fileEntry(path, source, 0o755)))
  return withFolders(entries, ['etc', 'tmp', 'var', 'var/lib'])
}
