import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { quote } from './ssh-command.ts'

/** Prints $3 once it has connected, and ends as soon as either side closes. */
const script =
  'exec 3<>"/dev/tcp/$1/$2" || exit; echo "$3"; cat <&0 >&3 & cat <&3 & wait -n; kill $(jobs -p) 2>/dev/null'

const connectTimeoutMs = 15_000

/**
 * Connects to an address that a host reaches. A shell there relays the bytes, because hardened servers forbid `ssh -W`.
 * An open connection does not keep this process alive.
 * @param ssh the command that logs in, without the remote command
 * @param onEnd called once `ssh` has ended
 * @throws Error with the last line of the shell or of `ssh`
 */
export function relayThrough(
  [program, ...words]: readonly [string, ...string[]],
  address: string,
  port: number,
  onEnd: () => void = () => {},
): Promise<Duplex> {
  const mark = randomBytes(8).toString('hex')
  const remote = `exec ${['bash', '-c', script, 'bash', address, String(port), mark].map(quote).join(' ')}`
  const child = spawn(program, [...words, remote])
  child.once('close', onEnd)
  const { stdin, stdout, stderr } = child
  let [greeting, errorOutput] = ['', '']
  stderr.on('data', (text: Buffer) => {
    errorOutput = `${errorOutput}${text}`.slice(-1_000)
  })
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => child.kill(), connectTimeoutMs)
    child.on('error', reject)
    child.on('close', () => {
      clearTimeout(timer)
      reject(new Error(`${address}:${port}: ${errorOutput.trim().split(': ').at(-1) || 'no answer'}`))
    })
    // Login scripts may write first. After the mark, the server waits for the client.
    stdout.on('data', function untilMark(text: Buffer) {
      greeting += text
      if (!greeting.endsWith(`${mark}\n`)) return
      clearTimeout(timer)
      stdout.off('data', untilMark).pause()
      child.unref()
      for (const pipe of [stdin, stdout, stderr]) (pipe as Socket).unref()
      resolve(Duplex.from({ writable: stdin, readable: stdout }).on('close', () => child.kill()))
    })
  })
}
