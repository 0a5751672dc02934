import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { simulatorFolder } from './installed.ts'

/** One question to IAM. A call can need several. */
export interface Permission {
  action: string
  resource: string
  context: Record<string, string | string[]>
}

export interface Iam {
  allows(policies: readonly object[], permission: Permission): Promise<boolean>
  stop(): void
}

export function startIam(): Iam {
  const child = spawn(process.execPath, [join(import.meta.dirname, 'iam-simulator.cjs')], {
    env: { NODE_PATH: join(simulatorFolder(), 'node_modules') },
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  const known = new Map<string, Promise<boolean>>()
  async function ask(question: string): Promise<boolean> {
    child.stdin.write(`${question}\n`)
    const { value, done } = await answers.next()
    if (done) throw new Error('the simulator of IAM has ended')
    return value === 'Allowed'
  }
  return {
    allows(policies, permission) {
      // No policy tells backups apart by their time.
      const question = JSON.stringify({ policies, ...permission }).replaceAll(/\d{8}t\d{6}z/g, 'TIME')
      const answer = known.get(question) ?? ask(question)
      known.set(question, answer)
      return answer
    },
    stop: () => void child.kill(),
  }
}
