import { spawn } from 'node:child_process'
import type { Socket } from 'node:net'
import { within } from '../time-limit.ts'
import { HostCommandError } from './host.ts'

/* The workstation's end of `sideSession`. */

const [pairsAtOnce, turnMs] = [4, 2_000]
const turns = new Map<string, Set<Promise<unknown>>>()

/** Queues commands that take two sessions. Otherwise a burst overflows into so many logins that sshd drops some. */
export async function inTurn<T>(login: string, action: () => Promise<T>): Promise<T> {
  const active = turns.get(login) ?? new Set()
  turns.set(login, active)
  while (active.size >= pairsAtOnce) await Promise.race(active)
  const result = action()
  const turn: Promise<unknown> = within(turnMs, result)
    .catch(() => {})
    .then(() => active.delete(turn))
  active.add(turn)
  return result
}

/** Sends the password once the remote terminal has stopped echoing. @returns the remote PID */
export function startSideSession(
  host: string,
  [program, ...args]: readonly [string, ...string[]],
  id: string,
  password: string,
  timeoutMs: number,
): Promise<string> {
  // In its own process group, so that Ctrl-C does not hang up on the current step.
  const child = spawn(program, args, { detached: true })
  const timer = setTimeout(() => child.kill('SIGKILL'), timeoutMs)
  let output = ''
  child.stdin.on('error', () => {})
  child.stderr.on('data', (text: Buffer) => (output += text))
  return new Promise<string>((resolve, reject) => {
    const fail = (exitStatus?: number) =>
      reject(new HostCommandError({ host, command: 'ssh', exitStatus, stderr: output }))
    child.on('error', () => fail()).on('close', (code) => fail(code ?? undefined))
    // The shared connection can keep the pipes of a killed client open.
    child.on('exit', (_, signal) => signal && fail())
    child.stdout.on('data', function untilReady(text: Buffer) {
      output += text
      const pid = new RegExp(`${id} (\\d+) ready`).exec(output)?.[1]
      if (!pid) return
      child.stdout.off('data', untilReady).resume()
      child.stdin.write(`${password}\n`)
      resolve(pid)
    })
  }).finally(() => {
    clearTimeout(timer)
    for (const handle of [child, child.stdin, child.stdout, child.stderr]) (handle as Socket).unref()
  })
}
