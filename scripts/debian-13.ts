/**
 * Runs a shell script in Debian 13 on this kernel, as a user with sudo, in this project's folder (read-only):
 *   debian-13.ts [--online] [--keep DIR] SCRIPT
 * By default it has no network and uses this host's cache. With --online it has an empty cache, and this host's
 * network, CAs and Go. With --keep its files stay in DIR, and the next run starts the same system again. Needs root.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp } from 'node:fs/promises'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { homeFolders } from '../src/base/system/home.ts'
import { onHost } from '../test/e2e/support/debian-13.ts'
import { startOtherComputer } from '../test/e2e/support/other-computer.ts'

const options = { online: { type: 'boolean', default: false }, keep: { type: 'string' } } as const
const { values, positionals } = parseArgs({ options, allowPositionals: true })
const [script] = positionals
if (script === undefined || positionals.length > 1 || process.getuid?.() !== 0) {
  console.error('Usage, as root: debian-13.ts [--online] [--keep DIR] SCRIPT')
  process.exit(2)
}

// A signal ends the script, and the computer is stopped as usual.
const stopped = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => stopped.abort())

const dir = values.keep ?? (await mkdtemp(join(tmpdir(), 'holdfast-debian-13-')))
try {
  const { cache } = homeFolders(process.env, homedir)
  const computer = await startOtherComputer({ dir, cache, online: values.online })
  try {
    const [file, ...words] = computer.command(script, {
      terminal: process.stdin.isTTY && process.stdout.isTTY,
    })
    const child = spawn(file, words, { stdio: 'inherit', signal: stopped.signal })
    const [code] = await once(child, 'exit').catch(() => [130])
    process.exitCode = code ?? 1
  } finally {
    await computer.stop()
  }
} finally {
  if (!values.keep) await onHost('rm', '-rf', '--one-file-system', dir)
}
