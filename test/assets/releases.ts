import { execFileSync } from 'node:child_process'
import { mkdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import type { ComponentVersions } from '../../src/assets/versions.ts'
import { scratch } from './scratch.ts'
import { sha256 } from './site.ts'

export interface Published {
  /** Where the release has it, written out as the projects do. */
  path: string
  checksumPath: string
  /** Of the archive, and what else is in it; without them the file is the program. */
  programs?: string[]
  others?: string[]
  /** The program's name, where the file has another. */
  as?: string
  /** How the checksum file is written. */
  checksum(sha256: string, name: string): string
}

const named = (hash: string, name: string) => `${hash}  ${name}\n`
const github = (repository: string, version: string, file: string) =>
  `/${repository}/releases/download/v${version}/${file}`

function archive(path: string, checksumPath: string, programs: string[], others: string[]): Published {
  return { path, checksumPath, programs, others, checksum: named }
}

/** What each project publishes, in the layout of its own archives. */
export function publishedFor(versions: ComponentVersions): Record<string, Published[]> {
  const arch = versions.architecture
  const etcd = `etcd-v${versions.etcd}-linux-${arch}`
  const containerd = github(
    'containerd/containerd',
    versions.containerd,
    `containerd-static-${versions.containerd}-linux-${arch}.tar.gz`,
  )
  const coredns = github('coredns/coredns', versions.coredns, `coredns_${versions.coredns}_linux_${arch}.tgz`)
  const cni = github(
    'containernetworking/plugins',
    versions.cni,
    `cni-plugins-linux-${arch}-v${versions.cni}.tgz`,
  )
  const kubernetesPrograms = [
    'kube-apiserver',
    'kube-controller-manager',
    'kube-proxy',
    'kube-scheduler',
    'kubeadm',
    'kubectl',
    'kubelet',
  ]

  return {
    kubernetes: kubernetesPrograms.map((name) => {
      const path = `/release/v${versions.kubernetes}/bin/linux/${arch}/${name}`
      return { path, checksumPath: `${path}.sha256`, checksum: (hash) => hash }
    }),
    etcd: [
      {
        ...archive(
          github('etcd-io/etcd', versions.etcd, `${etcd}.tar.gz`),
          github('etcd-io/etcd', versions.etcd, 'SHA256SUMS'),
          [`${etcd}/etcd`, `${etcd}/etcdctl`, `${etcd}/etcdutl`],
          [`${etcd}/README.md`, `${etcd}/Documentation/README.md`],
        ),
        checksum: (hash, name) => `${sha256('source')}  etcd-v${versions.etcd}.zip\n${named(hash, name)}`,
      },
    ],
    containerd: [
      archive(
        containerd,
        `${containerd}.sha256sum`,
        ['bin/containerd', 'bin/containerd-shim-runc-v2', 'bin/ctr'],
        ['bin/containerd-stress'],
      ),
    ],
    runc: [
      {
        path: github('opencontainers/runc', versions.runc, `runc.${arch}`),
        checksumPath: github('opencontainers/runc', versions.runc, 'runc.sha256sum'),
        as: 'runc',
        checksum: (hash, name) => `Hash: SHA256\n\n${sha256('source')}  runc.tar.xz\n${named(hash, name)}`,
      },
    ],
    coredns: [archive(coredns, `${coredns}.sha256`, ['coredns'], [])],
    cni: [
      archive(
        cni,
        `${cni}.sha256`,
        ['./bridge', './host-local', './loopback', './portmap', './ptp'],
        ['./LICENSE', './README.md', './macvlan'],
      ),
    ],
  }
}

type Program = (name: string) => Promise<Buffer>

async function contentOf(
  { path, programs, others, as = path }: Published,
  program: Program,
): Promise<Buffer> {
  if (!programs) return program(basename(as))
  const dir = await scratch()
  for (const member of programs) {
    await mkdir(join(dir, dirname(member)), { recursive: true })
    await writeFile(join(dir, member), await program(basename(member)))
  }
  for (const member of others ?? []) {
    await mkdir(join(dir, dirname(member)), { recursive: true })
    await writeFile(join(dir, member), `not asked for: ${member}`)
  }
  const members = [...programs, ...(others ?? [])]
  return execFileSync('tar', ['-czf', '-', '-C', dir, ...members], { maxBuffer: 1 << 30 })
}

/** The files of these releases and their checksum files, by path. */
export async function releaseFiles(
  published: readonly Published[],
  program: Program = async (name) => Buffer.from(`program ${name}`),
) {
  const contents: Record<string, Buffer> = {}
  for (const one of published) {
    const content = await contentOf(one, program)
    contents[one.path] = content
    contents[one.checksumPath] = Buffer.from(one.checksum(sha256(content), basename(one.path)))
  }
  return contents
}
