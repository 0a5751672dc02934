import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { architecture } from '../../../src/assets/architecture.ts'
import { binariesRecipe, binariesRoot } from '../../../src/assets/debian/binaries.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import { silent } from '../../../src/base/events.ts'
import type { TestHost } from './ssh-hosts.ts'

interface StrictSudo {
  /** Without one, sudo needs none. */
  password?: string
  requireTty?: boolean
  /** More `Defaults` for the user. Debian's sudoers has `use_pty`. */
  defaults?: string[]
  /** Default: `admin`. Any other is created, and accepts the same key. */
  user?: string
}

/** Three wrong passwords in a row lock the account, as on a hardened host. `faillock --user NAME` lists them. */
const pam = `
auth requisite pam_faillock.so preauth
auth [success=1 default=bad] pam_unix.so nodelay
auth [default=die] pam_faillock.so authfail nodelay
auth sufficient pam_faillock.so authsucc
@include common-account
@include common-session-noninteractive
`

const addUser =
  'id "$1" || { useradd -m -s /bin/bash "$1" && cp -r /root/.ssh /home/$1/ && chown -R "$1:" /home/$1/.ssh; }'

/** Replaces the user's passwordless sudo. The change survives a reboot. */
export async function requireSudoPassword(
  { host }: TestHost,
  { password, requireTty = false, defaults = [], user = 'admin' }: StrictSudo,
): Promise<void> {
  await host.run(['sh', '-c', addUser, 'sh', user])
  if (password) await host.run(['chpasswd'], { input: `${user}:${password}\n` })
  const lines = [
    ...[...defaults, ...(requireTty ? ['requiretty'] : [])].map((one) => `Defaults:${user} ${one}`),
    `${user} ALL=(ALL) ${password ? '' : 'NOPASSWD: '}ALL`,
  ]
  await host.writeFile(`/etc/sudoers.d/${user}`, `${lines.join('\n')}\n`, { mode: 0o440 })
  await host.writeFile('/etc/pam.d/sudo', pam, { mode: 0o644 })
}

/** Replaces sudo with Debian 13's sudo-rs, which has no `requiretty`. That also takes Debian 13's libc. */
export async function useSudoRs({ host }: TestHost, cache: string): Promise<void> {
  const program = '/usr/bin/sudo-rs'
  const recipe = binariesRecipe(
    { name: 'sudo-rs', title: 'sudo-rs', suite: 'trixie', packages: ['sudo-rs'], programs: [program] },
    architecture((await host.run(['uname', '-m'])).stdout.trim()),
  )
  const root = binariesRoot(
    (await obtain(recipe, { cache, report: silent, env: process.env, sites: async () => ({}) })).dir,
  )
  const libc = (await readdir(root, { recursive: true })).filter((path) => /\/(ld-linux|libc\.so)/.test(path))
  for (const path of libc) await host.upload(join(root, path), `/${path}.next`, { mode: 0o755 })
  // In one process, because the loader and libc must match.
  await host.run(['perl', '-e', 'rename "/$_.next", "/$_" or die for @ARGV', ...libc])
  await host.upload(join(root, program), '/usr/bin/sudo', { mode: 0o4755 })
}
