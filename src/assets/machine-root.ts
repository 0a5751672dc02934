import { chmod, mkdir, readdir, rm, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { withTemporaryFolder } from '../base/system/files.ts'
import { withoutPasswords } from '../base/system/proxy.ts'
import { runCommand } from './command.ts'
import { outdatedDays } from './debian/binaries.ts'
import { archiveKeys, archiveRemedy, debianEnvironment, debianSources } from './debian/sources.ts'
import { packagesFor } from './host-packages.ts'
import type { Recipe } from './recipe.ts'

const suite = 'bookworm'

export const machinePackages: readonly string[] = [
  'ca-certificates',
  'conntrack',
  'dbus',
  'e2fsprogs',
  'ethtool',
  'iproute2',
  'iptables',
  'kmod',
  // Required by Node.
  'libstdc++6',
  'mount',
  'nftables',
  'procps',
  'socat',
  'systemd',
  'systemd-sysv',
  'util-linux',
]

const excluded = ['doc', 'info', 'lintian', 'locale', 'man']

/** Units that machines do not need and that would slow down boot. */
const masked = [
  'apt-daily-upgrade.service',
  'apt-daily-upgrade.timer',
  'apt-daily.service',
  'apt-daily.timer',
  'console-getty.service',
  'container-getty@.service',
  'dpkg-db-backup.timer',
  'e2scrub_all.timer',
  'e2scrub_reap.service',
  'fstrim.timer',
  'getty.target',
  'getty@.service',
  'logrotate.timer',
  'nftables.service',
  'serial-getty@.service',
  'systemd-logind.service',
  'systemd-networkd-wait-online.service',
  'systemd-networkd.service',
  'systemd-networkd.socket',
  'systemd-resolved.service',
  'systemd-timesyncd.service',
  'systemd-tmpfiles-clean.timer',
]

const directories = ['etc/kubernetes', 'opt/cni/bin', 'opt/holdfast', 'var/lib/holdfast']

const files: Record<string, string> = {
  // Empty, not missing, so that each machine generates its own ID on its first boot.
  'etc/machine-id': '',
  'etc/resolv.conf': '',
  'etc/fstab': '',
  // Stored on disk, so that a killed machine's last messages can still be read.
  'etc/systemd/journald.conf.d/holdfast.conf':
    '[Journal]\nStorage=persistent\nSystemMaxUse=64M\nRuntimeMaxUse=16M\nForwardToSyslog=no\nAudit=no\n',
  'etc/systemd/system.conf.d/holdfast.conf': '[Manager]\nDefaultTimeoutStopSec=20s\n',
}

const removed = ['etc/hostname', 'var/log/apt', 'var/log/dpkg.log', 'var/log/bootstrap.log']

const bootstrapTimeoutMs = 1_200_000

/** `outdatedDays` for a machine root. dpkg rewrites its status file on every package update. */
export const rootOutdatedDays = (root: string): Promise<number | undefined> =>
  outdatedDays(join(root, 'var/lib/dpkg/status'))

const sourcesList = (env: NodeJS.ProcessEnv): string =>
  debianSources(suite, env)
    .map(({ base, distribution }) => `deb ${base} ${distribution} main\n`)
    .join('')

/**
 * Runs `action` with a Debian keyring directory and an apt sources file, which may contain a password. apt reads the
 * keys as a separate user, so the directory is directly under /tmp.
 */
export async function withAptFiles(
  env: NodeJS.ProcessEnv,
  action: (keys: string, sources: string) => Promise<unknown>,
): Promise<void> {
  await withTemporaryFolder('/tmp/holdfast-apt-', async (folder) => {
    const [keys, sources] = [join(folder, 'keys'), join(folder, 'sources.list')]
    await mkdir(keys)
    // Older versions of mmdebstrap cannot read armored keys.
    const { readKeys } = await import('openpgp')
    const keyring = (await readKeys({ armoredKeys: await archiveKeys() })).map((key) => key.write())
    await writeFile(join(keys, 'debian.gpg'), keyring)
    await writeFile(sources, sourcesList(env), { mode: 0o600 })
    await Promise.all([chmod(folder, 0o755), chmod(keys, 0o755), chmod(join(keys, 'debian.gpg'), 0o644)])
    await action(keys, sources)
  })
}

/**
 * A read-only root file system for machines: minimal Debian with systemd. Needs root, mmdebstrap and the Debian archive
 * or HOLDFAST_DEBIAN_MIRROR. apt verifies signatures and installs the current security updates.
 */
export const debianRootRecipe = (name: string, title: string, packages: readonly string[]): Recipe => ({
  name,
  version: suite,
  title: `${title} (Debian ${suite})`,
  ingredients: [JSON.stringify({ packages, excluded, masked, directories, files, removed })],
  tools: packagesFor({ makesAssets: true }).filter(({ makesAssets }) => makesAssets),
  isOutdated: async (dir) => (await rootOutdatedDays(dir)) !== undefined,
  build: async (dir, { env, progress, stop }) => {
    let unpacked = 0
    progress('downloading packages')
    await withAptFiles(env, (keys, sources) =>
      runCommand(
        'mmdebstrap',
        [
          '--verbose',
          '--variant=minbase',
          '--format=directory',
          `--keyring=${keys}`,
          `--include=${packages.join(',')}`,
          ...excluded.map((name) => `--dpkgopt=path-exclude=/usr/share/${name}/*`),
          suite,
          dir,
          sources,
        ],
        {
          env: debianEnvironment(env),
          timeoutMs: bootstrapTimeoutMs,
          dieWithParent: true,
          stop,
          onLine: (line) => {
            if (line.startsWith('Setting up ')) progress(`${++unpacked} packages set up`)
          },
          remedy: archiveRemedy,
        },
      ),
    )
    await prepare(dir)
    await writeFile(join(dir, 'etc/apt/sources.list'), withoutPasswords(sourcesList(env)))
  },
})

export const machineRootRecipe = debianRootRecipe('machine-root', 'Machine root', machinePackages)

async function prepare(dir: string): Promise<void> {
  for (const name of removed) await rm(join(dir, name), { recursive: true, force: true })
  for (const folder of ['etc/apt/sources.list.d', 'var/cache/apt', 'var/lib/apt/lists']) {
    for (const name of await readdir(join(dir, folder)).catch(() => [])) {
      await rm(join(dir, folder, name), { recursive: true, force: true })
    }
  }
  for (const name of directories) await mkdir(join(dir, name), { recursive: true, mode: 0o755 })
  for (const [name, content] of Object.entries(files)) {
    await rm(join(dir, name), { force: true })
    await mkdir(dirname(join(dir, name)), { recursive: true })
    await writeFile(join(dir, name), content, { mode: 0o644 })
  }
  const units = join(dir, 'etc/systemd/system')
  for (const unit of masked) {
    await rm(join(units, unit), { force: true })
    await symlink('/dev/null', join(units, unit))
  }
  await rm(join(units, 'default.target'), { force: true })
  await symlink('/usr/lib/systemd/system/multi-user.target', join(units, 'default.target'))
}
