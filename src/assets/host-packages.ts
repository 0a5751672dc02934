import { existsSync } from 'node:fs'
import { access, constants, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, isAbsolute, join } from 'node:path'
import { HoldfastError, succeeds } from '../base/errors.ts'
import { asStep, type Progress, type Report, warn } from '../base/events.ts'
import { hostLockFile, withHostLock } from '../base/system/host-lock.ts'
import { runCommand } from './command.ts'
import { debianEnvironment } from './debian/sources.ts'
import { bundleRemedy } from './remedies.ts'

/** A file or binary that Holdfast needs on the host, and the Debian package that provides it. */
export interface HostPackage {
  /** A binary on the PATH, or an absolute file path. */
  readonly tool: string
  readonly package: string
  readonly reason: string
  /** Only needed to build the machine root, so not with a full cache or a bundle. */
  readonly makesAssets?: boolean
}

/** Other systems may have apt-get too, because mmdebstrap needs it. There it does not manage the host's packages. */
const isDebianLike = existsSync('/etc/debian_version')

/** Go and apt read this file. Other distributions keep their CAs elsewhere, and Node has its own. */
const debianCertificates: HostPackage = {
  tool: '/etc/ssl/certs/ca-certificates.crt',
  package: 'ca-certificates',
  reason: 'verifies the official download sites',
}

export const hostPackages: readonly HostPackage[] = [
  { tool: 'systemd-nspawn', package: 'systemd-container', reason: 'runs the machines' },
  { tool: 'mmdebstrap', package: 'mmdebstrap', reason: 'builds the machine root', makesAssets: true },
  { tool: 'ip', package: 'iproute2', reason: 'creates bridges and addresses' },
  { tool: 'nft', package: 'nftables', reason: 'allows bridge traffic through the host firewall' },
  { tool: 'mkfs.ext4', package: 'e2fsprogs', reason: 'formats volumes' },
  { tool: 'losetup', package: 'mount', reason: 'attaches volumes' },
  { tool: 'mount', package: 'mount', reason: 'mounts machine root file systems' },
  { tool: 'nsenter', package: 'util-linux', reason: 'runs commands in machines' },
  { tool: 'setpriv', package: 'util-linux', reason: 'stops child processes when Holdfast exits' },
  { tool: 'sysctl', package: 'procps', reason: 'raises kernel limits' },
  ...(isDebianLike ? [debianCertificates] : []),
]

/** The packages that the local cloud needs. Set `makesAssets` if it has to build the machine root. */
export const packagesFor = ({ makesAssets }: { makesAssets: boolean }): readonly HostPackage[] =>
  hostPackages.filter((entry) => makesAssets || !entry.makesAssets)

/** System directories that are often missing from a user's PATH. */
const systemDirs = ['/usr/local/sbin', '/usr/sbin', '/sbin', '/usr/bin', '/bin']

const updateTimeoutMs = 300_000
const installTimeoutMs = 900_000
/** Longer than another process needs to update the lists and install the packages. */
const lockTimeoutMs = 3_600_000

export async function missingPackages(
  wanted: readonly HostPackage[] = hostPackages,
  env: NodeJS.ProcessEnv = process.env,
): Promise<HostPackage[]> {
  const dirs = [...(env.PATH ?? '').split(delimiter).filter(isAbsolute), ...systemDirs]
  const there = await Promise.all(wanted.map(({ tool }) => isInstalled(tool, dirs)))
  return wanted.filter((_, index) => !there[index])
}

async function isInstalled(tool: string, dirs: readonly string[]): Promise<boolean> {
  const candidates = isAbsolute(tool) ? [tool] : dirs.map((dir) => join(dir, tool))
  const mode = isAbsolute(tool) ? constants.R_OK : constants.X_OK
  const found = await Promise.all(candidates.map((file) => succeeds(access(file, mode))))
  return found.includes(true)
}

export const hasApt = async (env: NodeJS.ProcessEnv = process.env): Promise<boolean> =>
  isDebianLike && (await missingPackages([{ tool: 'apt-get', package: 'apt', reason: '' }], env)).length === 0

interface InstallOptions {
  readonly report: Report
  /** Stops before the next step starts. */
  readonly stop?: AbortSignal
  readonly wanted?: readonly HostPackage[]
  readonly env?: NodeJS.ProcessEnv
  readonly lock?: string
}

/**
 * Installs missing packages and returns their names. Only one process on the host does this at a time; the others
 * wait and report which process they are waiting for. Throws `host-packages-missing` with the full list on other
 * distributions and without root.
 */
export async function installMissing({
  report,
  stop,
  wanted = hostPackages,
  env = process.env,
  lock = hostLockFile('packages'),
}: InstallOptions): Promise<string[]> {
  const missing = await missingPackages(wanted, env)
  if (missing.length === 0) return []
  const packages = [...new Set(missing.map((entry) => entry.package))].sort()
  if (!(await hasApt(env))) throw notInstallable(missing, 'apt does not manage its packages', packages)
  if (process.getuid?.() !== 0) throw notInstallable(missing, 'installation requires root', packages)
  const title = `Installing on this host: ${packages.join(', ')}`
  return asStep(report, 'host-packages', title, async (progress) => {
    const onWait = (holder?: number) => {
      if (stop?.aborted) throw interrupted()
      progress(`waiting for process ${holder ?? 'unknown'}`)
    }
    return withHostLock(lock, { onWait, timeoutMs: lockTimeoutMs }, async () => {
      if (stop?.aborted) throw interrupted()
      if ((await missingPackages(wanted, env)).length === 0) return []
      await installWithApt(packages, report, env, progress)
      const still = await missingPackages(wanted, env)
      if (still.length > 0) throw notInstallable(still, 'they are still missing after installation', packages)
      return packages
    })
  })
}

async function installWithApt(
  packages: readonly string[],
  report: Report,
  env: NodeJS.ProcessEnv,
  progress: Progress,
): Promise<void> {
  // On Ubuntu, needrestart would restart the host's services without asking.
  const quiet = { ...debianEnvironment(env), DEBIAN_FRONTEND: 'noninteractive', NEEDRESTART_SUSPEND: '1' }
  const lockWait = ['-o', 'DPkg::Lock::Timeout=300']
  progress('reading the package lists')
  // A failing unrelated repository must not block packages that are available.
  await runCommand('apt-get', ['update', ...lockWait], { env: quiet, timeoutMs: updateTimeoutMs }).catch(
    (error: Error) => warn(report, error.message),
  )
  // An upgrade keeps configuration files that the user has changed.
  const keep = ['-o', 'Dpkg::Options::=--force-confold', '--no-remove']
  await announceSideEffects(packages, report, quiet)
  await install(packages, ['install', ...lockWait, ...keep, '-y', '--no-install-recommends'], quiet, progress)
}

/**
 * Warns about installed packages that apt will upgrade. For example, systemd-container requires the matching systemd
 * version. Throws `host-packages-missing` if apt would remove a package.
 */
async function announceSideEffects(
  packages: readonly string[],
  report: Report,
  env: NodeJS.ProcessEnv,
): Promise<void> {
  const words = ['install', '--simulate', '--no-install-recommends', ...packages]
  const remedy = installManually(packages)
  const upgraded: string[] = []
  const removed: string[] = []
  const onLine = (line: string): void => {
    // apt-get(8): an installed version is in square brackets.
    const [, action, name] = /^(Inst|Remv|Purg) (\S+) \[/.exec(line) ?? []
    if (name) (action === 'Inst' ? upgraded : removed).push(name)
  }
  await runCommand('apt-get', words, { env, timeoutMs: updateTimeoutMs, onLine, remedy })
  const what = `To install ${packages.join(', ')}, apt`
  if (removed.length > 0) {
    const message = `${what} would remove ${removed.join(', ')}. No package was changed.`
    throw new HoldfastError('host-packages-missing', message, { remedy })
  }
  if (upgraded.length > 0) warn(report, `${what} also upgrades ${upgraded.join(', ')} on this host.`)
}

const installManually = (packages: readonly string[]): string =>
  `Install ${packages.join(' ')} manually and rerun the command.`

/**
 * Killing apt halfway leaves the host in need of manual repair. So the installation continues if this process exits,
 * and logs to a file because a broken pipe would also kill it.
 */
async function install(
  packages: readonly string[],
  words: readonly string[],
  env: NodeJS.ProcessEnv,
  progress: Progress,
): Promise<void> {
  progress('installing')
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-apt-'))
  const log = join(folder, 'log')
  const written = () => readFile(log, 'utf8').catch(() => '')
  const follow = setInterval(async () => {
    const line = (await written()).split('\n').findLast((text) => /^(Unpacking|Setting up) /.test(text))
    if (line) progress(line.trim())
  }, 1_000)
  try {
    await runCommand('sh', ['-c', 'exec apt-get "$@" >"$HOLDFAST_LOG" 2>&1', 'sh', ...words, ...packages], {
      env: { ...env, HOLDFAST_LOG: log },
      timeoutMs: installTimeoutMs,
      outlives: true,
    })
  } catch (error) {
    throw new HoldfastError(
      'asset-command-failed',
      `apt-get install failed: ${(await written()).trim().slice(-2_000)}`,
      { remedy: installManually(packages), cause: error },
    )
  } finally {
    clearInterval(follow)
    await rm(folder, { recursive: true, force: true })
  }
}

const interrupted = () =>
  new HoldfastError('interrupted', 'Stopped. No package was installed.', {
    remedy: 'Rerun the command to resume.',
  })

const notInstallable = (missing: readonly HostPackage[], why: string, packages: readonly string[]) =>
  new HoldfastError(
    'host-packages-missing',
    `This host is missing ${missing.map(({ tool, reason }) => `${tool} (${reason})`).join(', ')}, and ${why}.`,
    {
      remedy: `Install the Debian packages ${packages.join(' ')} or your distribution's equivalents: sudo apt-get install ${packages.join(' ')}${missing.some(({ makesAssets }) => makesAssets) ? `. ${bundleRemedy}` : ''}`,
    },
  )
