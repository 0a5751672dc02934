import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { makePortablePath } from './portable-path.ts'

const project = join(import.meta.dirname, '../../..')
const nobody = 65_534

/** Where the user finds the project, and their home. */
export const there = { project: '/run/project', home: '/run/user' }

/** It runs as root in a mount namespace of its own. $1 is the project, $2 the user's home. */
const enter = `
set -e
mount -t tmpfs -o mode=755 none /run
mkdir ${there.project} ${there.home} /run/kernel
mount --bind -o ro "$1" ${there.project}
mount --bind "$2" ${there.home}
mount --rbind /proc /run/kernel
mount -t tmpfs -o mode=755 none /proc
mount -t tmpfs -o mode=755 none /sys
shift 2
cd ${there.home}
exec setpriv --reuid=${nobody} --regid=${nobody} --clear-groups env -i "$@"`

export interface OtherComputer {
  /** The user's home, as the test sees it. */
  folder: string
  /** Gives the user a private file. @returns its path there. */
  give(name: string, content: string): string
  start(command: readonly string[]): ChildProcessWithoutNullStreams
  holdfast(...words: string[]): Promise<{ code: number | null; out: string; err: string }>
  remove(): void
}

/**
 * As close to an operator's Mac as this kernel gets: a user who is not root, no /proc, no /sys, nothing to write to in
 * /run, only the programs of `makePortablePath`, and a Node that says it runs on macOS. Needs root.
 */
export function otherComputer(env: Record<string, string> = {}): OtherComputer {
  const folder = mkdtempSync(join(tmpdir(), `holdfast-test-${process.pid}-`))
  makePortablePath(join(folder, 'bin'), '/run/kernel')
  mkdirSync(join(folder, 'tmp'))
  for (const path of [folder, join(folder, 'tmp')]) chownSync(path, nobody, nobody)
  writeFileSync(join(folder, 'darwin.cjs'), "Object.defineProperty(process, 'platform', { value: 'darwin' })")
  const variables = {
    HOME: there.home,
    PATH: `${there.home}/bin`,
    TMPDIR: `${there.home}/tmp`,
    NODE_OPTIONS: `--require ${there.home}/darwin.cjs`,
    // esbuild would look for its binary for macOS.
    ESBUILD_BINARY_PATH: `${there.project}/node_modules/@esbuild/linux-${process.arch}/bin/esbuild`,
    ...env,
  }
  const settings = Object.entries(variables).map(([name, value]) => `${name}=${value}`)
  const start: OtherComputer['start'] = (command) =>
    spawn('unshare', ['--mount', 'sh', '-c', enter, 'sh', project, folder, ...settings, ...command])
  return {
    folder,
    give(name, content) {
      writeFileSync(join(folder, name), content, { mode: 0o600 })
      chownSync(join(folder, name), nobody, nobody)
      return join(there.home, name)
    },
    start,
    async holdfast(...words) {
      const child = start([`${there.project}/holdfast`, ...words])
      child.stdin.end()
      const [out, err, [code]] = await Promise.all([
        child.stdout.toArray(),
        child.stderr.toArray(),
        once(child, 'close'),
      ])
      return { code, out: Buffer.concat(out).toString(), err: Buffer.concat(err).toString() }
    },
    remove: () => rmSync(folder, { recursive: true, force: true }),
  }
}
