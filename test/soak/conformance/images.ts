import { mkdir, rename, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { execa } from 'execa'
import { architecture } from '../../../src/assets/architecture.ts'
import { etcdRecipe } from '../../../src/assets/catalog.ts'
import { binariesRecipe, binariesRoot } from '../../../src/assets/debian/binaries.ts'
import { listTree } from '../../../src/assets/manifest.ts'
import {
  fileEntry,
  type TarEntry,
  tarSize,
  textEntry,
  withFolders,
  writeTar,
} from '../../../src/assets/tar.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { sha256Of } from '../../../src/base/digest.ts'
import { sha256OfFile } from '../../../src/base/exec/local.ts'
import { folderOf } from '../charts/support.ts'
import { kubernetesSource, version } from './binaries.ts'

/**
 * Stand-ins for the images that conformance specs run. They follow the Dockerfiles in Kubernetes' test/images, with
 * Debian's packages in place of Alpine's, so the DNS specs query with glibc and never with musl.
 */

interface Descriptor {
  mediaType: string
  digest: string
  size: number
}

interface Image {
  layers: Descriptor[]
  Entrypoint?: string[]
  Cmd?: string[]
}

const oci = 'application/vnd.oci.image'

/**
 * Four specs run `sh -c env` and expect names such as `data-1`, which Debian's build of ash drops. bash keeps them, but
 * another spec expects an error in ash's words. So this one command prints the environment that the runtime passed.
 */
const shell = `#!/bin/ash
[ "$*" = '-c env' ] || exec -a "$0" /bin/busybox "$@"
tr '\\0' '\\n' </proc/$$/environ
`

const users = `root:x:0:0::/root:/bin/sh
user-defined-in-image:x:1000:1000::/home:/bin/sh
nobody:x:65534:65534::/home:/bin/false
`
const groups = `root:x:0:
user-defined-in-image:x:1000:
group-defined-in-image:x:50000:user-defined-in-image
nogroup:x:65534:
`
const nginxConfig = `daemon off;
error_log stderr;
events {}
http { access_log off; server { listen 80; return 200 'nginx'; } }
`

const link = (path: string, target: string): TarEntry => ({ kind: 'symlink', path, target })

/** A root directory with Debian's binaries, listed by package, and their libraries. */
async function debianRoot(name: string, binaries: Record<string, string[]>): Promise<string> {
  const wanted = { packages: Object.keys(binaries), programs: Object.values(binaries).flat() }
  const about = { name: `conformance-${name}`, title: name, suite: 'bookworm' } as const
  return binariesRoot(await folderOf(binariesRecipe({ ...about, ...wanted }, architecture())))
}

const filesIn = (root: string): Promise<TarEntry>[] =>
  listTree(root).map(({ path }) => fileEntry(path, join(root, path), 0o755))

async function baseFiles() {
  // The shell of busybox-static would prefer its own applets to the tools on the PATH.
  const root = await debianRoot('busybox', { busybox: ['/bin/busybox'] })
  const { stdout: applets } = await execa('chroot', [root, '/bin/busybox', '--list'], { lines: true })
  return [
    ...filesIn(root),
    ...applets.filter((name) => name !== 'busybox').map((name) => link(`bin/${name}`, 'busybox')),
    link('usr/bin/env', '/bin/busybox'),
    textEntry('etc/passwd', users),
    textEntry('etc/group', groups),
    textEntry('etc/nsswitch.conf', 'hosts: files dns\n'),
  ]
}

async function networkTools() {
  const root = await debianRoot('tools', {
    bash: ['/bin/bash'],
    'bind9-dnsutils': ['/usr/bin/dig', '/usr/bin/nslookup'],
    'bind9-libs': [],
    curl: ['/usr/bin/curl'],
    iproute2: ['/usr/bin/ip', '/usr/bin/ss'],
    'libc-bin': ['/usr/bin/getent'],
    'netcat-openbsd': ['/usr/bin/nc.openbsd'],
  })
  return [...filesIn(root), link('usr/bin/nc', 'nc.openbsd')]
}

/** Writes the layers into `dir`, and returns the images by the last part of their repository's name. */
async function standIns(suite: string, dir: string): Promise<Record<string, Image>> {
  const sources = join(await kubernetesSource(), 'test/images')
  const layer = async (files: (TarEntry | Promise<TarEntry>)[], folders: string[] = []) =>
    writeLayer(dir, withFolders(await Promise.all(files), folders))
  const built = (name: string, path = name, mode = 0o755) => fileEntry(path, join(suite, name), mode)

  const base = await layer(await baseFiles(), [
    'home',
    'root',
    'run',
    'tmp',
    'var',
    'var/lib',
    'var/log',
    'var/run',
  ])
  const tools = await layer(await networkTools())
  const server = await layer(
    [
      built('agnhost'),
      link('agnhost-2', 'agnhost'),
      ...['localhost.crt', 'localhost.key'].map((name) =>
        fileEntry(name, join(sources, 'agnhost/porter', name)),
      ),
      // The image volume spec looks for the name here, to prove that lower layers are mounted too.
      textEntry('etc/os-release', 'NAME="Stand-in for Alpine Linux"\n'),
    ],
    ['uploads'],
  )
  const agnhost = { layers: [base, tools, server], Entrypoint: ['/agnhost'], Cmd: ['pause'] }
  const website = async (name: string) => ({
    ...agnhost,
    layers: [...agnhost.layers, await layer(filesIn(join(sources, name, 'html')))],
    Cmd: ['test-webserver'],
  })
  const nginx = await layer(
    [
      ...filesIn(await debianRoot('nginx', { nginx: ['/usr/sbin/nginx'] })),
      textEntry('etc/nginx/nginx.conf', nginxConfig),
    ],
    ['var/lib/nginx'],
  )
  const etcd = join(await folderOf(etcdRecipe(componentVersions(version))), 'etcd')
  const baseWith = async (file: TarEntry | Promise<TarEntry>) => [base, await layer([file])]
  return {
    agnhost,
    busybox: { layers: await baseWith(textEntry('bin/sh', shell, 0o755)), Cmd: ['sh'] },
    etcd: { layers: await baseWith(fileEntry('usr/local/bin/etcd', etcd, 0o755)), Cmd: ['etcd'] },
    'glibc-dns-testing': { layers: [base, tools], Cmd: ['bash'] },
    kitten: await website('kitten'),
    nautilus: await website('nautilus'),
    nginx: { layers: [base, nginx], Cmd: ['nginx'] },
    nonewprivs: { layers: await baseWith(built('nonewprivs', 'usr/local/bin/nnp', 0o4755)), Cmd: ['nnp'] },
    'sample-apiserver': {
      layers: await baseWith(built('sample-apiserver')),
      Entrypoint: ['/sample-apiserver'],
    },
  }
}

async function writeLayer(dir: string, entries: TarEntry[]): Promise<Descriptor> {
  const draft = join(dir, 'layer.tar')
  await writeFile(draft, writeTar(entries))
  const digest = `sha256:${await sha256OfFile(draft)}`
  await rename(draft, join(dir, digest))
  return { mediaType: `${oci}.layer.v1.tar`, digest, size: tarSize(entries) }
}

async function writeJson(dir: string, mediaType: string, content: object): Promise<Descriptor> {
  const text = JSON.stringify(content)
  const digest = `sha256:${sha256Of(text)}`
  await writeFile(join(dir, digest), text)
  return { mediaType, digest, size: Buffer.byteLength(text) }
}

async function writeManifest(
  dir: string,
  reference: string,
  { layers, ...command }: Image,
): Promise<Descriptor> {
  const config = await writeJson(dir, `${oci}.config.v1+json`, {
    architecture: architecture(),
    os: 'linux',
    // The label gives each tag its own image ID. Otherwise a pod's status could show the other tag.
    config: { ...command, Env: ['PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin'], Labels: { reference } },
    rootfs: { type: 'layers', diff_ids: layers.map(({ digest }) => digest) },
  })
  const mediaType = `${oci}.manifest.v1+json`
  return writeJson(dir, mediaType, { schemaVersion: 2, mediaType, config, layers })
}

/**
 * Fills `dir` for registry-server.ts, and returns the images' references.
 * @param suite the directory of the suite's binaries
 */
export async function writeImages(suite: string, dir: string): Promise<string[]> {
  await mkdir(dir, { recursive: true })
  const images = await standIns(suite, dir)
  const imageOf = (reference: string) => images[basename(reference).replace(/:.*/, '')]
  const { stdout: listed } = await execa(join(suite, 'e2e.test'), ['--list-images'], { lines: true })
  const references = listed.filter((one) => imageOf(one) && !one.includes('authenticated'))
  const tags: Record<string, string> = {}
  for (const reference of references)
    tags[reference.replace(/^[^/]*\//, '')] = (await writeManifest(dir, reference, imageOf(reference))).digest
  await writeFile(join(dir, 'tags.json'), JSON.stringify(tags))
  return references
}
