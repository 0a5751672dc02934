import type { Command, CommanderError } from 'commander'
import { exitCodes } from '../base/error-codes.ts'
import { type HoldfastError, InvalidInputError, isErrno } from '../base/errors.ts'
import { outputFailed } from '../base/system/output-files.ts'
import { refusedToUser } from '../base/system/permission.ts'
import { type Cli, createCli, storeOf } from './context.ts'
import { errorAsData, exitCodeOf, formatError } from './format-error.ts'
import { type Io, withJsonProgress } from './io.ts'
import type { Failure } from './json-output.ts'
import { insteadOf, insteadOfOption } from './other-tools.ts'
import { buildProgram } from './program.ts'
import { type Position, resolveCommand } from './resolve-command.ts'
import { addressedData, targetOf } from './suggestions.ts'

/**
 * Runs one command and returns its exit code (see docs/reference/errors.md). Prints only through `io`.
 * Exits the process only on a second Ctrl-C.
 * @param argv the arguments after `holdfast`
 */
export async function runCli(argv: readonly string[], io: Io): Promise<number> {
  const cli = createCli(withJsonProgress(io))
  const exitCode = await runCommand(cli, argv)
  try {
    await io.flush?.()
    return exitCode
  } catch (error) {
    showError(cli, error)
    await io.flush?.().catch(() => {})
    return exitCodes.failed
  }
}

async function runCommand(cli: Cli, argv: readonly string[]): Promise<number> {
  const program = buildProgram(cli)
  if (argv[0] === '__complete') {
    const { complete } = await import('./complete.ts')
    await complete(cli, program, argv.slice(1))
    return exitCodes.ok
  }
  const findTarget = (): void => {
    cli.target ??= targetOf(program, argv, storeOf(cli.io.env))
  }
  try {
    await program
      .hook('preAction', findTarget)
      .parseAsync(withoutSwitchValues(program, argv), { from: 'user' })
    return cli.exitCode
  } catch (error) {
    findTarget()
    return fail(cli, program, argv, error)
  }
}

function fail(cli: Cli, program: Command, argv: readonly string[], thrown: unknown): number {
  if (isHelp(thrown)) return thrown.exitCode === 0 ? exitCodes.ok : exitCodes.badInput
  const position = resolveCommand(program, argv)
  const error = isCommanderError(thrown)
    ? usageError(thrown, position)
    : (refusedToUser('A file that this command needs', thrown) ?? diskFull(thrown) ?? thrown)
  const isJson = isJsonRequested(argv.slice(0, position.own))
  if (!isJson || cli.io.event) showError(cli, error)
  if (isJson) {
    const failure: Failure = { error: errorAsData(error) }
    cli.data(`${JSON.stringify(addressedData(failure, cli.addressed), undefined, 2)}\n`)
  }
  return exitCodeOf(error)
}

/** Any write can meet a full disk, which is no bug. */
const diskFull = (error: unknown): HoldfastError | undefined =>
  isErrno(error, 'ENOSPC', 'EDQUOT') ? outputFailed('A file', error) : undefined

/** A command that flushes its own output meets the same error as the last flush. */
let lastShown: unknown

function showError({ io, colours }: Cli, error: unknown): void {
  if (error === lastShown) return
  lastShown = error
  if (io.event) io.event({ type: 'error', error: errorAsData(error) })
  else io.err(formatError(error, colours, { trace: Boolean(io.env['HOLDFAST_DEBUG']) }))
}

const isCommanderError = (error: unknown): error is CommanderError =>
  error instanceof Error && 'code' in error && String(error.code).startsWith('commander.')

const isHelp = (error: unknown): error is CommanderError =>
  isCommanderError(error) &&
  ['commander.helpDisplayed', 'commander.help', 'commander.version'].includes(error.code)

/** Commander's message without its prefix, and its suggestion as the remedy. */
function usageError(error: CommanderError, position: Position): HoldfastError {
  const [first = '', ...rest] = error.message.replace(/^error: /, '').split('\n')
  const suggestion = rest.join(' ').replace(/^\((.*)\)$/, '$1')
  return new InvalidInputError(
    first.charAt(0).toUpperCase() + first.slice(1),
    [],
    remedyForOtherTool(error, position) ||
      suggestGroup(error, position) ||
      suggestion ||
      suggestOneTime(error, position) ||
      suggestSubcommand(error, position) ||
      'Add --help to see the commands and options.',
  )
}

function remedyForOtherTool(
  { code, message }: CommanderError,
  { command, path, operands }: Position,
): string | undefined {
  const option = code === 'commander.unknownOption' ? /'(-[\w-]+)/.exec(message)?.[1] : undefined
  // `create` has an action of its own, so an unknown word after it counts as an argument.
  const isUnknown = option !== undefined || /^commander\.(unknownCommand|excessArguments)$/.test(code)
  const ofCommand = isUnknown && command.commands.length > 0 ? insteadOf([...path, ...operands]) : undefined
  return ofCommand ?? (option && insteadOfOption(path, option))
}

/** Suggests `host adopt` for `adopt`, and `fleet update` for `update fleet`. */
function suggestGroup({ code }: CommanderError, { command, path, operands }: Position): string | undefined {
  if (!/^commander\.(unknownCommand|excessArguments)$/.test(code) || path.length > 1) return undefined
  const [verb, noun] = [...path, ...operands]
  const groups = (command.parent ?? command).commands.filter(
    (group) =>
      (path.length === 0 || group.name() === noun) && group.commands.some((one) => one.name() === verb),
  )
  const meant = groups.map((group) => `\`holdfast ${group.name()} ${verb}\``)
  return meant.length > 0 ? `Did you mean ${meant.join(' or ')}?` : undefined
}

/** The shell splits an unquoted `2026-12-30 14:05` or `2h ago`. */
function suggestOneTime({ code }: CommanderError, { path, operands }: Position): string | undefined {
  const isTime = path[0] === 'backup' && operands.some((word) => /^(\d\d?:\d\d|ago$)/.test(word))
  if (code !== 'commander.excessArguments' || !isTime) return undefined
  const [, date = '2026-12-30', time = '14:05'] = /(\d{4}-\d\d-\d\d) (\d\S+)/.exec(operands.join(' ')) ?? []
  return `Put the time in quotes, or write it as one word, such as ${date}T${time}.`
}

/** Suggests `validate cluster try` for `validate try`, but never a deletion. */
function suggestSubcommand(
  { code }: CommanderError,
  { command, path, operands }: Position,
): string | undefined {
  if (!['commander.unknownCommand', 'commander.unknownOption'].includes(code) || operands.length === 0)
    return undefined
  if (path.includes('delete')) return undefined
  const verbs = command.commands.filter((verb) => verb.name() !== 'help')
  const verb = verbs.length === 1 ? verbs[0] : verbs.find((one) => one.name() === 'cluster')
  if (!verb) return undefined
  return `Did you mean \`${['holdfast', ...path, verb.name(), operands[0]].join(' ')}\`?`
}

/** Errors use the requested format, even if other arguments were wrong. */
function isJsonRequested(words: readonly string[]): boolean {
  return words.some(
    (word, index) =>
      word === '--output=json' ||
      word === '-ojson' ||
      ((word === '-o' || word === '--output') && words[index + 1] === 'json'),
  )
}

const onByDefault = ['--encrypt-etcd-storage', '--associate-public-ip']

/** Rewrites boolean flags with a value, as kops and kubectl accept: `--yes=true`, `--bastion=false`, `--admin=24h`. */
function withoutSwitchValues(program: Command, argv: readonly string[]): string[] {
  return argv.flatMap((word, at) => {
    const [, flag, value] = /^(--[\w-]+)=(.+)$/.exec(word) ?? []
    if (flag === undefined || value === undefined) return [word]
    const { command, pending, passedOn } = resolveCommand(program, argv.slice(0, at))
    const isSwitch =
      !pending && !passedOn && command.options.some((one) => one.long === flag && one.isBoolean())
    if (!isSwitch) return [word]
    if (value === 'true') return [flag]
    const opposite = `--no-${flag.slice(2)}`
    if (value === 'false' && command.options.some(({ long }) => long === opposite)) return [opposite]
    // Anything else that `false` would have to turn off stays an error.
    const isOff =
      !onByDefault.includes(flag) && !argv.some((other) => [flag, `${flag}=true`, '-y'].includes(other))
    if (value === 'false') return isOff ? [] : [word]
    return flag === '--admin' ? [flag, '--valid-for', value] : [word]
  })
}
