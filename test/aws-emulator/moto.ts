import { execFileSync, spawn } from 'node:child_process'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Facts } from './facts.ts'
import { motoPrograms, simulatorFolder } from './installed.ts'

/** Python compiles all of moto at its first start. */
const startTimeoutMs = 180_000

/** An AWS that runs here: moto behind a shim with rules of AWS that it lacks. */
export interface Moto {
  endpoint: string
  /** Public keys that operators sent to an instance's root. */
  sshKeys(instanceId: string): string[]
  facts(): Promise<Facts>
  /** Calls a function of `moto_account.py`. */
  ask(name: string, input: object): Promise<unknown>
  stop(): Promise<void>
}

/** Why there can be no moto here; undefined where there can. */
export function whyNoMoto(): string | undefined {
  try {
    execFileSync('python3', ['-c', 'import venv, ensurepip'], { stdio: 'ignore' })
    return undefined
  } catch {
    return 'python3 with venv is not installed'
  }
}

export interface MotoOptions {
  host?: string
  /** The one that `facts` looks at. */
  region?: string
  /** `HOST:PORT` of an EC2 Instance Connect Endpoint, which all networks have then. */
  entrance?: string
  /** A /24 for all private addresses. */
  network?: string
}

export async function startMoto(options: MotoOptions = {}): Promise<Moto> {
  const { host = '127.0.0.1', region = 'us-east-1' } = options
  const python = join(motoPrograms(), 'python')
  const port = await freePort(host)
  const shim = join(import.meta.dirname, 'moto-shim.py')
  const child = spawn(python, [shim, '-H', host, '-p', String(port)], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: {
      ...process.env,
      MOTO_EC2_LOAD_DEFAULT_AMIS: 'false',
      MOTO_IAM_LOAD_MANAGED_POLICIES: 'false',
      SSH_ENTRANCE: options.entrance ?? '',
      MACHINE_NETWORK: options.network ?? '',
    },
  })
  let said = ''
  child.stderr.on('data', (part: Buffer) => {
    said = (said + part.toString()).slice(-2_000)
  })
  let told = ''
  child.stdout.on('data', (part: Buffer) => {
    told += part.toString()
  })
  const ended = new Promise<void>((resolve) => child.on('exit', () => resolve()))
  const endpoint = `http://${host}:${port}`
  const deadline = performance.now() + startTimeoutMs
  while (!(await answers(endpoint))) {
    if (child.exitCode !== null || performance.now() > deadline) {
      child.kill()
      throw new Error(`moto did not start: ${said}`)
    }
    await sleep(100)
  }
  const ask: Moto['ask'] = async (name, input) => {
    const answer = await fetch(`${endpoint}/bed/${name}`, { method: 'POST', body: JSON.stringify(input) })
    if (!answer.ok) throw new Error(`moto failed: ${said}`)
    return answer.json()
  }
  return {
    endpoint,
    ask,
    // Another request may change a list while it is read.
    facts: () => ask('facts', { region }).catch(() => ask('facts', { region })) as Promise<Facts>,
    sshKeys: (instanceId) =>
      [...told.matchAll(/^SSH-KEY (\S+) root (.+)$/gm)].flatMap(([, id, key = '']) =>
        id === instanceId ? [key] : [],
      ),
    async stop() {
      child.kill()
      await ended
    },
  }
}

const answers = (endpoint: string): Promise<boolean> =>
  fetch(`${endpoint}/moto-api/`).then(
    () => true,
    () => false,
  )

const freePort = (host: string): Promise<number> =>
  new Promise((resolve, reject) => {
    const server = createServer()
    server.on('error', reject)
    server.listen(0, host, () => {
      const address = server.address()
      server.close(() => resolve(typeof address === 'object' && address ? address.port : 0))
    })
  })

/** Global setup for test files that run side by side: they must not install it at the same time. */
export default function setup(): void {
  if (whyNoMoto()) return
  motoPrograms()
  simulatorFolder()
}
