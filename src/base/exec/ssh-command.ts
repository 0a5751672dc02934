import { machinePath } from './nspawn.ts'

/**
 * For any POSIX shell. A line break becomes `$n`, which `defineLineBreak` sets, so that a whole command is one line.
 */
export const quote = (word: string): string => `'${word.replaceAll("'", `'\\''`).replaceAll('\n', `'"$n"'`)}'`

/** Within quotes, fish still interprets a backslash, and csh an exclamation mark. */
const quoteForLogin = (word: string): string => `'${word.replace(/['\\!]/g, "'\\$&'")}'`

const defineLineBreak = `eval "$(printf "n='\\n'")"`

/**
 * The remote command for `ssh` that runs a script as root. The login shell only sees quoted words.
 * @param sudo a script that runs "$@" as root, for other users
 */
export function asRoot(script: string, sudo?: string): string {
  const become = sudo ? `${defineLineBreak}; unset p; ${sudo}` : 'exec sudo -n -H -- "$@"'
  const choose = `if [ "$(id -u)" = 0 ]; then exec "$@"; fi; ${become}`
  return ['exec', ...['sh', '-c', choose, 'sh', 'sh', '-c', script].map(quoteForLogin)].join(' ')
}

/**
 * A script for `asRoot`. It reads a `commandLine` from the first line of stdin unless `line` is given, because
 * any user can read a process's arguments. It writes `id` to stdout and stderr before the command starts, and to stderr
 * again after exit code 255, to distinguish that from a failure of `ssh` itself.
 */
export function wrapperScript(id: string, line?: string): string {
  return [
    'cd /',
    defineLineBreak,
    line === undefined ? 'IFS= read -r c' : `c=${quote(line)}`,
    `echo ${id}`,
    `echo ${id} >&2`,
    'eval "$c"',
    's=$?',
    `[ $s != 255 ] || echo ${id} >&2`,
    'exit $s',
  ].join('; ')
}

/** `exec` runs only binaries, never shell builtins. */
export function commandLine(id: string, command: readonly string[], env: Record<string, string>): string {
  const variables = { PATH: machinePath, LC_ALL: 'C.UTF-8', ...env, HOLDFAST_COMMAND: id }
  const settings = Object.entries(variables).map(([name, value]) => `${name}=${quote(value)}`)
  return `export ${settings.join(' ')}; (exec ${command.map(quote).join(' ')})`
}

/** The same for a user's terminal, where standard input is the user's. */
export const terminalScript = (words: readonly string[]): string =>
  `${defineLineBreak}; export PATH=${quote(machinePath)}; exec ${words.map(quote).join(' ')}`

/** The command's output without that of login scripts; undefined if it did not start. */
export function afterStart(id: string, text: string): string | undefined {
  const at = text.indexOf(`${id}\n`)
  return at < 0 ? undefined : text.slice(at + id.length + 1)
}

/** The same for bytes. `read` runs only if the command starts. @param onGreeting gets all that came before */
export async function readAfterStart(
  id: string,
  bytes: AsyncIterable<Buffer>,
  onGreeting: (text: string) => void,
  read: (bytes: AsyncIterable<Buffer>) => Promise<void>,
): Promise<void> {
  const [mark, chunks] = [`${id}\n`, bytes[Symbol.asyncIterator]()]
  let head = Buffer.alloc(0)
  while (!head.includes(mark)) {
    const { done, value } = await chunks.next()
    if (done) return onGreeting(head.toString())
    head = Buffer.concat([head, value])
  }
  const start = head.indexOf(mark) + mark.length
  onGreeting(head.toString('utf8', 0, start))
  async function* rest(): AsyncGenerator<Buffer> {
    yield head.subarray(start)
    yield* { [Symbol.asyncIterator]: () => chunks }
  }
  await read(rest())
}

/** The stderr of a command that exited with 255; undefined if `ssh` did, because the connection broke. */
export const commandStderr = (id: string, stderr: string): string | undefined =>
  stderr.endsWith(`${id}\n`) ? stderr.slice(0, -id.length - 1) : undefined

/** Kills all processes that inherited the ID $1. */
export const killScript = `
for try in 1 2 3 4 5; do
  found=$(grep -ls "HOLDFAST_COMMAND=$1" /proc/[0-9]*/environ | cut -d / -f 3)
  [ -n "$found" ] || exit 0
  kill -9 $found 2>/dev/null
done`
