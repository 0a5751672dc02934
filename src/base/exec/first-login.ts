import { existsSync } from 'node:fs'
import { until } from '../until.ts'

/** A host that does not answer delays the other commands by no more than this. */
const maxWaitMs = 2_000
const pollMs = 20

const logins = new Map<string, Promise<unknown>>()

/**
 * `ssh` shares a connection only after it has logged in, so commands that start together would each log in. This
 * starts one of them, and the others once its socket exists.
 * @param socket undefined if the connection is not shared
 */
export async function afterFirstLogin<T>(socket: string | undefined, start: () => Promise<T>): Promise<T> {
  if (socket === undefined || existsSync(socket)) return start()
  const login = logins.get(socket)
  if (login) return login.then(start)
  const ended = new AbortController()
  const wait = { timeoutMs: maxWaitMs, everyMs: pollMs, wakeOn: ended.signal }
  const opened = until(() => ended.signal.aborted || existsSync(socket), wait)
  logins.set(
    socket,
    opened.finally(() => logins.delete(socket)),
  )
  return start().finally(() => ended.abort())
}
