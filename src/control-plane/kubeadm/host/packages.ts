import { HoldfastError, messageOf } from '../../../base/errors.ts'
import { type Host, HostCommandError } from '../../../base/exec/host.ts'
import { quote } from '../../../base/exec/ssh-command.ts'
import { compareVersions, minorOf } from '../../../spec/kubernetes-version.ts'

export type PackageManager = 'apt' | 'dnf'

/** Kubernetes packages at one version, such as `1.37.3`, or the newest of `1.37.*`. */
export interface WantedPackages {
  manager: PackageManager
  names: readonly string[]
  version: string
}

const timeoutMs = 15 * 60_000

/** On Ubuntu, needrestart would restart kubelet and other services as soon as apt is done. */
const env = { DEBIAN_FRONTEND: 'noninteractive', NEEDRESTART_SUSPEND: '1', LC_ALL: 'C' }

const apt = [
  ...[
    'apt-get',
    'install',
    '--yes',
    '--no-remove',
    '--no-install-recommends',
    '--allow-change-held-packages',
    '--allow-downgrades',
    // After a revert, the binary is older than its package.
    '--reinstall',
  ],
  // Keep local edits to /etc/default/kubelet.
  '--option=Dpkg::Options::=--force-confold',
  '--option=DPkg::Lock::Timeout=300',
] as const

/** The Kubernetes docs pin the packages with `exclude`. dnf 4 overrides that for one run with `all`, dnf 5 with `*`. */
const dnf = [
  'dnf',
  'install',
  '--assumeyes',
  '--setopt=disable_excludes=all,*',
  '--disableplugin=versionlock',
] as const

/**
 * Kubernetes has a package repository for each minor version, and so has CRI-O. Given directories, this prints
 * Kubernetes' as `FILE:/v1.36/deb`. The rest of a URL may contain a password.
 * `grep -P` would log an SELinux denial for its JIT.
 */
export const listRepositories = `repositories() {
  grep -RsH --include='*.list' --include='*.sources' --include='*.repo' /v1 "$@" |
    sed -nE 's@(\\.(list|sources|repo)):@\\1\\n@; /\\n.*cri-?o/d; s@\\n[^#]*(/v1\\.[0-9]+/(deb|rpm)).*@:\\1@p'
}; repositories`

/** The commands that switch the newest repository to this version's. Undefined if the layout is unknown. */
function switchRepository(
  { manager, version }: WantedPackages,
  repositories: readonly string[],
): string[] | undefined {
  const found = repositories.flatMap((line) => {
    const [, file = '', minor = '', format] = /^(.+):\/v([\d.]+)\/(\w+)$/.exec(line) ?? []
    return format === (manager === 'apt' ? 'deb' : 'rpm') ? { file, minor } : []
  })
  if (found.some(({ minor }) => minor === minorOf(version))) return []
  const [newest] = found.sort((one, other) => compareVersions(other.minor, one.minor))
  return newest && [`sed -Ei '/cri-?o/!s,/v${newest.minor}/,/v${minorOf(version)}/,g' ${quote(newest.file)}`]
}

/** apt takes only a final `*` as a wildcard. */
const aptPattern = (version: string): string => (version.endsWith('*') ? version : `${version}-*`)

/**
 * Tells the administrator how to install these packages without restarting anything.
 * @param repositories the output of `listRepositories`
 */
export function installAdvice(wanted: WantedPackages, repositories: readonly string[]): string {
  const { manager, names, version } = wanted
  const exact = names
    .map((name) => (manager === 'apt' ? `${name}='${aptPattern(version)}'` : `${name}-${version}`))
    .join(' ')
  const install =
    manager === 'apt'
      ? `apt-get update && NEEDRESTART_SUSPEND=1 apt-get install --allow-change-held-packages ${exact} && apt-mark hold ${names.join(' ')}`
      : `dnf install --refresh --setopt='disable_excludes=all,*' --disableplugin=versionlock ${exact}`
  const switching = switchRepository(wanted, repositories)
  const first = switching
    ? ''
    : `Make sure that the node has a package repository for Kubernetes ${minorOf(version)}. `
  return `${first}Run this on the node as root: \`${[...(switching ?? []), install].join(' && ')}\`.`
}

const installCommand = ({ manager, names, version }: WantedPackages): [string, ...string[]] =>
  manager === 'apt'
    ? [...apt, ...names.map((name) => `${name}=${aptPattern(version)}`)]
    : [...dnf, ...names.map((name) => `${name}-${version}`)]

/** A repository's URL may contain a password. */
function lastErrors(error: unknown): string {
  const stderr = error instanceof HostCommandError ? error.stderr.trim() : ''
  const lines = stderr.split('\n').filter((line) => !line.includes('versionlock'))
  return (lines.slice(-3).join(' ') || messageOf(error)).replaceAll(/\/\/[^/@\s]+@/g, '//')
}

/**
 * Downloads the packages and their dependencies into the package manager's cache. Installs nothing.
 * @returns the reason, if they cannot be installed
 */
export async function downloadPackages(host: Host, wanted: WantedPackages): Promise<string | undefined> {
  const only = wanted.manager === 'apt' ? '--download-only' : '--downloadonly'
  try {
    await host.run([...installCommand(wanted), only], { env, timeoutMs })
    return undefined
  } catch (error) {
    return lastErrors(error)
  }
}

/** The packages that apt holds. Installing one lifts its hold; dnf's excludes and locks stay as they are. */
export async function heldPackages(host: Host, manager: PackageManager | undefined): Promise<string[]> {
  if (manager !== 'apt') return []
  return (await host.run(['apt-mark', 'showhold'])).stdout.split('\n').filter(Boolean)
}

export async function holdPackages(host: Host, names: readonly string[]): Promise<void> {
  if (names.length > 0) await host.run(['apt-mark', 'hold', ...names])
}

/** Buffers the output, because a package manager that writes to a dropped connection would die halfway. */
const undisturbed = 'said=$("$@" 2>&1 </dev/null) || { echo "$said" >&2; exit 1; }'

/** Does what `installAdvice` says. @throws HoldfastError `host-command-failed` */
export async function installKubeadm(
  host: Host,
  wanted: WantedPackages,
  repositories: readonly string[],
): Promise<void> {
  for (const command of switchRepository(wanted, repositories) ?? []) await host.run(['sh', '-c', command])
  // This also fails for an unrelated repository that is gone.
  const ofUpdate =
    wanted.manager === 'apt'
      ? await host
          .run(['apt-get', 'update', '--option=APT::Update::Error-Mode=any'], { env, timeoutMs })
          .then(() => '', lastErrors)
      : ''
  const held = await heldPackages(host, wanted.manager)
  await installPackages(host, wanted)
    .catch((cause: unknown) => {
      const said = `${lastErrors(cause)} ${ofUpdate}`.trim()
      throw new HoldfastError(
        'host-command-failed',
        `Cannot install kubeadm ${wanted.version} on ${host.name}: ${said}`,
        {
          remedy: /EXPKEYSIG|not signed/.test(said)
            ? "Replace the repository's signing key with the Release.key of a supported Kubernetes version, then rerun the command."
            : `Give it a package repository for Kubernetes ${minorOf(wanted.version)}, then rerun the command.`,
          cause,
        },
      )
    })
    .finally(() => holdPackages(host, held))
}

/** @throws HostCommandError */
export async function installPackages(host: Host, wanted: WantedPackages): Promise<void> {
  await host.run(['sh', '-c', undisturbed, 'sh', ...installCommand(wanted)], { env, timeoutMs })
}
