import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { chmod, mkdir, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { withAptFiles } from '../../../src/assets/machine-root.ts'
import { localHost } from '../../../src/base/exec/local.ts'
import { withHostLock } from '../../../src/base/system/host-lock.ts'

/** An ordinary user who may use sudo. Holdfast's names on a host come from the home, so this name is unusual. */
export const user = 'holdfast-tester'
export const userHome = `/home/${user}`
/** Where the project is in the system. */
export const checkout = '/opt/holdfast'

/** What Holdfast would install if the system had a network. */
export const offlinePackages = ['e2fsprogs', 'iproute2', 'nftables', 'procps', 'systemd-container'] as const

const basePackages = [
  'ca-certificates',
  'dbus',
  'kmod',
  'libpam-systemd',
  'libstdc++6',
  'sudo',
  'systemd-sysv',
]
const longestMs = 20 * 60_000

/** Runs a program on this host, for as long as building or copying a system may take. */
export const onHost = async (...command: [string, ...string[]]): Promise<string> =>
  (await localHost().run(command, { timeoutMs: longestMs })).stdout

/** Copies a new Debian 13 with these packages to `target`. Its template is built once and kept in the cache. */
export async function installDebian13(
  target: string,
  cache: string,
  packages: readonly string[],
): Promise<void> {
  await onHost('cp', '--archive', '--no-target-directory', await debian13(cache, packages), target)
  await onHost('chroot', target, 'useradd', '--create-home', '--shell=/bin/bash', '--password=*', user)
  await onHost('chroot', target, 'runuser', '-u', user, '--', 'mkdir', `${userHome}/.cache`)
  await putFiles(target, {
    '/etc/hostname': 'debian-13\n',
    '/etc/hosts': '127.0.0.1 localhost debian-13\n',
    '/etc/resolv.conf': '',
    '/etc/sudoers.d/tester': `${user} ALL=(ALL) NOPASSWD: ALL\n`,
  })
  await maskUnits(target, ['apt-daily.timer', 'apt-daily-upgrade.timer'])
}

async function debian13(cache: string, packages: readonly string[]): Promise<string> {
  const include = [...basePackages, ...packages].sort().join(',')
  const key = createHash('sha256').update(include).digest('hex').slice(0, 12)
  const root = join(cache, 'tests', `debian-13-${key}`)
  await withHostLock(`${root}.lock`, { timeoutMs: longestMs }, async () => {
    if (existsSync(root)) return
    const draft = `${root}.new`
    await onHost('rm', '-rf', '--one-file-system', draft)
    const mirror = process.env['HOLDFAST_DEBIAN_MIRROR']
    const words = ['--variant=minbase', `--include=${include}`, 'trixie', draft, ...(mirror ? [mirror] : [])]
    // The host may lack Debian's keys. Packages need a folder for temporary files, and that of the tests is not in there.
    await withAptFiles(process.env, (keys) =>
      onHost('env', 'TMPDIR=/tmp', 'unshare', '--mount', 'mmdebstrap', `--keyring=${keys}`, ...words),
    )
    await rename(draft, root)
  })
  return root
}

export async function putFiles(root: string, files: Record<string, string>): Promise<void> {
  for (const [name, text] of Object.entries(files)) {
    const path = join(root, name)
    await mkdir(dirname(path), { recursive: true })
    // It may be a link, which would lead to the host's file.
    await rm(path, { force: true })
    await writeFile(path, text)
    await chmod(path, 0o644)
  }
}

export async function maskUnits(root: string, units: readonly string[]): Promise<void> {
  for (const unit of units) await symlink('/dev/null', join(root, 'etc/systemd/system', unit))
}
