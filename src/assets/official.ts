import { chmod, copyFile, mkdir, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { HoldfastError } from '../base/errors.ts'
import type { Architecture } from './architecture.ts'
import { runCommand } from './command.ts'
import { type DownloadOptions, downloadFile, downloadText, whyUnreachable } from './download.ts'

/** Base URLs of the official release sites. A mirror must use the same paths below them. */
export interface OfficialSites {
  /** `BASE/release/vX/bin/linux/ARCH/NAME` and `NAME.sha256`. */
  readonly kubernetes: string
  /** `BASE/OWNER/NAME/releases/download/vX/FILE`. */
  readonly github: string
  /** `BASE/helm-vX-OS-ARCH.tar.gz` and `.sha256`. */
  readonly helm?: string
}

export const officialSites: OfficialSites = {
  kubernetes: 'https://dl.k8s.io',
  github: 'https://github.com',
  helm: 'https://get.helm.sh',
}

const cniPlugins = `${officialSites.github}/containernetworking/plugins/releases/download`

/**
 * SHA-256 by URL. Unlike a published checksum, these also detect a release that was replaced later. Add only values
 * that another project has recorded; these match Kubespray's checksums.yml.
 */
export const pinnedChecksums = new Map([
  [
    `${cniPlugins}/v1.9.1/cni-plugins-linux-amd64-v1.9.1.tgz`,
    'b98f74a0f8522f0a83867178729c1aa70f2158f90c45a2ca8fa791db1c76b303',
  ],
  [
    `${cniPlugins}/v1.9.1/cni-plugins-linux-arm64-v1.9.1.tgz`,
    '56171987d3947707c3563db2f4001bccaf50fd63468611b9f3cbecb1375ee7ec',
  ],
])

/** Applies to each of three attempts. A proxy's first response can take several seconds. */
const probeTimeoutMs = 10_000

/** A site's base URL if it responds, otherwise the reason why it does not. */
export type SiteState = { base: string; reason?: never } | { base?: never; reason: string }

export async function probeSite(
  base: string,
  path: string,
  options: DownloadOptions,
  timeoutMs = probeTimeoutMs,
): Promise<SiteState> {
  const reason = await whyUnreachable(`${base}${path}`, options, timeoutMs)
  return reason === undefined ? { base } : { reason: `${new URL(base).host} is unreachable: ${reason}.` }
}

/** Probes the sites that host machine assets, in parallel. */
export async function probeSites(
  sites: OfficialSites,
  options: DownloadOptions,
  timeoutMs = probeTimeoutMs,
): Promise<Partial<Record<keyof OfficialSites, SiteState>>> {
  const [kubernetes, github] = await Promise.all([
    probeSite(sites.kubernetes, '/release/stable.txt', options, timeoutMs),
    probeSite(sites.github, '', options, timeoutMs),
  ])
  return { kubernetes, github }
}

/** An official release: its files and the binaries in them. */
export interface Release {
  readonly site: keyof OfficialSites
  readonly files: readonly ReleaseFile[]
}

interface ReleaseFile {
  /** Relative to the site's base URL. */
  readonly path: string
  /** The published checksum: either a bare SHA-256 or lines of `SHA256 NAME`. */
  readonly checksumPath: string
  /** The binaries to extract from an archive, or the name to give a bare binary. Default: the file name. */
  readonly programs?: readonly string[]
}

/** @param platform for example `linux/amd64`. */
export const kubernetesRelease = (
  version: string,
  platform: string,
  programs: readonly string[],
): Release => ({
  site: 'kubernetes',
  files: programs.map((name) => {
    const path = `release/v${version}/bin/${platform}/${name}`
    return { path, checksumPath: `${path}.sha256` }
  }),
})

/** `file` and `checksum` can contain ARCH. */
export const githubRelease = (
  repository: string,
  version: string,
  arch: Architecture,
  file: string,
  checksum: string,
  programs: readonly string[],
): Release => {
  const base = `${repository}/releases/download/v${version}/`
  const path = `${base}${file}`.replace('ARCH', arch)
  return {
    site: 'github',
    files: [{ path, checksumPath: `${base}${checksum}`.replace('ARCH', arch), programs }],
  }
}

interface FetchReleaseOptions extends DownloadOptions {
  /** Complete and partial downloads are kept here until the whole release has been fetched. */
  downloads: string
}

/** Downloads a release's binaries into `dir`. Throws `checksum-mismatch` or `download-failed`. */
export async function fetchRelease(
  release: Pick<Release, 'files'>,
  base: string,
  dir: string,
  options: FetchReleaseOptions,
): Promise<void> {
  await mkdir(options.downloads, { recursive: true, mode: 0o700 })
  const used: string[] = []
  for (const file of release.files) {
    const name = file.path.split('/').at(-1) ?? ''
    const checksumUrl = `${base}/${file.checksumPath}`
    const url = `${base}/${file.path}`
    const sha256 = pinnedChecksums.get(url) ?? findChecksum(await downloadText(checksumUrl, options), name)
    if (!sha256) {
      throw new HoldfastError('checksum-mismatch', `${checksumUrl} has no SHA-256 for ${name}.`, {
        remedy: 'Check that URL. Holdfast requires a checksum for every download.',
      })
    }
    const downloaded = join(options.downloads, sha256)
    await downloadFile(url, downloaded, sha256, options)
    used.push(downloaded)
    if (file.programs && /\.t(ar\.)?gz$/.test(name)) await extractBinaries(downloaded, file.programs, dir)
    else await copyFile(downloaded, join(dir, file.programs?.[0] ?? name))
  }
  for (const name of await readdir(dir)) await chmod(join(dir, name), 0o755)
  for (const file of used) await rm(file, { force: true })
}

async function extractBinaries(archive: string, programs: readonly string[], dir: string): Promise<void> {
  const unpacked = join(dir, '.unpacked')
  await mkdir(unpacked)
  await runCommand('tar', ['-xzf', archive, '--no-same-owner', '-C', unpacked], { timeoutMs: 300_000 })
  const found = await readdir(unpacked, { recursive: true, withFileTypes: true })
  for (const name of programs) {
    const entry = found.find((candidate) => candidate.isFile() && candidate.name === name)
    if (!entry) throw new HoldfastError('download-failed', `${archive} does not contain ${name}.`)
    await rename(join(entry.parentPath, name), join(dir, name))
  }
  await rm(unpacked, { recursive: true })
}

/** Finds a file's SHA-256 in a published checksum file of either format. */
export function findChecksum(text: string, name: string): string | undefined {
  const lines = text.split('\n').map((line) => line.trim().split(/\s+/))
  const named = lines.find(([, file]) => file?.replace(/^[*]/, '').split('/').at(-1) === name)
  const bare = lines.find((line) => line.length === 1 && line[0] !== '')
  const sha256 = (named ?? bare)?.[0]?.toLowerCase()
  return sha256 && /^[0-9a-f]{64}$/.test(sha256) ? sha256 : undefined
}
