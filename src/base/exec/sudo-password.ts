import { HoldfastError, hasCode } from '../errors.ts'

export const sudoPasswordVariable = 'HOLDFAST_SUDO_PASSWORD'

type Ask = (request: string) => Promise<string | undefined>

/** One command's sudo password for all hosts. It exists only in memory. */
function openPassword(given: string | undefined, ask: Ask | undefined) {
  let answer = given ? Promise.resolve<string | undefined>(given) : undefined
  const accounts = new Map<string, Promise<string>>()
  let queue: Promise<unknown> = Promise.resolve()
  let isProven = false
  let rejection: unknown

  async function tryOn(where: string, check: (password: string) => Promise<unknown>): Promise<string> {
    if (rejection) throw rejection
    answer ??= ask?.(`sudo password for ${where}:`)
    const password = (await answer)?.replace(/\r?\n$/, '')
    if (!password || /[\r\n]/.test(password)) throw passwordNeeded(where)
    await check(password).catch((error: unknown) => {
      if (!isProven && hasCode(error, 'host-login-failed')) rejection = error
      throw error
    })
    isProven = true
    return password
  }

  return {
    /** Waits while the user is typing. */
    answered: async (): Promise<void> => void (await answer),
    /**
     * Returns the password once `check` has passed. Each account gets one attempt. Hosts may share a directory service
     * that counts failures, so the others wait until one has accepted the password.
     */
    verified(account: string, ...attempt: Parameters<typeof tryOn>): Promise<string> {
      const known = accounts.get(account)
      if (known) return known
      const turn = queue
      const result = turn.then(() => tryOn(...attempt))
      const ended = result.catch((error) => hasCode(error, 'host-login-failed') || accounts.delete(account))
      queue = turn.then(() => isProven || ended)
      accounts.set(account, result)
      return result
    },
    /** For a password that was changed while the command ran. */
    reject(account: string, error: HoldfastError): void {
      const result = Promise.reject<string>(error)
      result.catch(() => {})
      accounts.set(account, result)
    },
    /** What sudo needs for each login that has been tried. */
    needs: new Map<string, SudoNeeds>(),
  }
}

export interface SudoNeeds {
  tty?: boolean | undefined
  password?: string | undefined
}

let current = openPassword(undefined, undefined)

export const sudoPassword = () => current

/** Removes the password from `env`, so that no child process inherits it. Without `ask`, nothing ever prompts. */
export function takeSudoPassword(env: NodeJS.ProcessEnv, ask?: Ask): void {
  current = openPassword(env[sudoPasswordVariable], ask)
  delete env[sudoPasswordVariable]
}

const passwordNeeded = (where: string): HoldfastError =>
  new HoldfastError('host-login-failed', `sudo on ${where} needs a password`, {
    remedy: `Set ${sudoPasswordVariable} to the sudo password, or run the command in a terminal and enter it.`,
  })
