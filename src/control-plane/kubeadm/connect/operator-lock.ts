import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { hostname, userInfo } from 'node:os'
import { HoldfastError } from '../../../base/errors.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { timestamp } from '../../../base/time-limit.ts'

/**
 * Locks a file on a master for as long as this operator keeps writing to it. The kernel releases the lock when the
 * connection ends, and after a minute of silence it is given up.
 */
const script = `
exec 9>>/run/holdfast-change
flock --nonblock 9 || { cat /run/holdfast-change; exit 3; }
echo "$1" >/run/holdfast-change
echo held
while [ -n "$(timeout 60 head -c 1)" ]; do :; done`
const isBusy = 3
const writeEveryMs = 10_000
const answerTimeoutMs = 20_000
const releaseTimeoutMs = 5_000

/**
 * Runs an action while no operator on another computer can change the cluster. Masters that do not answer are left out.
 * @throws HoldfastError `operation-busy`
 */
export async function withOperatorLock<T>(
  cluster: string,
  masters: readonly SshHost[],
  action: () => Promise<T>,
): Promise<T> {
  const since = timestamp()
  const holder = `${userInfo().username} on ${hostname()}, since ${since}`
  const asked = await Promise.all(masters.map((master) => lock(master, holder)))
  const locks = asked.filter((one) => one !== undefined)
  const writing = setInterval(() => {
    for (const { child } of locks) child.stdin?.write('.')
  }, writeEveryMs)
  try {
    const other = locks.find(({ heldBy }) => heldBy)?.heldBy
    if (other) throw busy(cluster, other)
    return await action()
  } finally {
    clearInterval(writing)
    await Promise.all(locks.map(({ child }) => release(child)))
  }
}

interface Lock {
  child: ChildProcess
  /** Another operator has it. */
  heldBy?: string
}

/** Undefined if the master does not answer. */
async function lock(master: SshHost, holder: string): Promise<Lock | undefined> {
  try {
    await master.run(['true'])
  } catch {
    return undefined
  }
  const [program, ...args] = master.command(['sh', '-c', script, 'sh', holder])
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'ignore'] })
  // It may end at any time.
  child.stdin.on('error', () => {})
  let stdout = ''
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve({ child }), answerTimeoutMs)
    const settle = (heldBy?: string): void => {
      clearTimeout(timer)
      resolve({ child, ...(heldBy ? { heldBy } : {}) })
    }
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      stdout += text
      if (stdout.endsWith('held\n')) settle()
    })
    child.once('error', () => settle())
    child.once('close', (code) => settle(code === isBusy ? stdout.trim() : undefined))
  })
}

/** Resolves once the lock is free, because the next operation may follow at once. */
async function release(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null || child.pid === undefined) return
  const timer = setTimeout(() => child.kill(), releaseTimeoutMs)
  const ended = once(child, 'close')
  child.stdin?.end()
  await ended
  clearTimeout(timer)
}

const busy = (cluster: string, holder: string) =>
  new HoldfastError('operation-busy', `Another operator changes ${cluster}: ${holder}`, {
    remedy: 'Run the same command again when it has finished.',
    exitCode: 4,
  })
