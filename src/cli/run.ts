import type { Command, CommanderError } from 'commander'
import { type HoldfastError, InvalidInputError } from '../base/errors.ts'
import { refusedToUser } from '../base/system/permission.ts'
import { type Cli, createCli } from './context.ts'
import { exitCodes } from './exit-codes.ts'
import { errorAsData, exitCodeOf, formatError } from './format-error.ts'
import { type Io, withJsonProgress } from './io.ts'
import { insteadOf, insteadOfOption } from './other-tools.ts'
import { buildProgram } from './program.ts'
import { type Place, resolveCommand } from './resolve-command.ts'
import { withoutSwitchValues } from './switch-values.ts'

/**
 * Runs one command and returns its exit code (see docs/errors.md). Prints only through `io`. Exits the process only
 * on a second Ctrl-C.
 * @param argv the arguments after `holdfast`
 */
export async function runCli(argv: readonly string[], io: Io): Promise<number> {
  const cli = createCli(withJsonProgress(io))
  const program = buildProgram(cli)
  if (argv[0] === '__complete') {
    const { complete } = await import('./complete.ts')
    await complete(cli, program, argv.slice(1))
    return exitCodes.ok
  }
  try {
    await program.parseAsync(withoutSwitchValues(program, argv), { from: 'user' })
    return cli.exitCode
  } catch (error) {
    return fail(cli, program, argv, error)
  }
}

function fail(cli: Cli, program: Command, argv: readonly string[], thrown: unknown): number {
  if (isHelp(thrown)) return thrown.exitCode === 0 ? exitCodes.ok : exitCodes.badInput
  const place = resolveCommand(program, argv)
  const error = isCommanderError(thrown)
    ? usageError(thrown, place)
    : (refusedToUser('A file that this command needs', thrown) ?? thrown)
  cli.io.event?.({ type: 'error', error: errorAsData(error) })
  if (wantsJson(argv.slice(0, place.own))) {
    cli.data(`${JSON.stringify({ error: errorAsData(error) }, undefined, 2)}\n`)
  } else if (!cli.io.event) {
    cli.io.err(formatError(error, cli.colours, { trace: Boolean(cli.io.env['HOLDFAST_DEBUG']) }))
  }
  return exitCodeOf(error)
}

const isCommanderError = (error: unknown): error is CommanderError =>
  error instanceof Error && 'code' in error && String(error.code).startsWith('commander.')

const isHelp = (error: unknown): error is CommanderError =>
  isCommanderError(error) &&
  ['commander.helpDisplayed', 'commander.help', 'commander.version'].includes(error.code)

/** Commander's message without its prefix, and its suggestion as the remedy. */
function usageError(error: CommanderError, place: Place): HoldfastError {
  const [first = '', ...rest] = error.message.replace(/^error: /, '').split('\n')
  const suggestion = rest.join(' ').replace(/^\((.*)\)$/, '$1')
  return new InvalidInputError(
    first.charAt(0).toUpperCase() + first.slice(1),
    [],
    knownElsewhere(error, place) ||
      suggestion ||
      meantBy(error, place) ||
      'Add --help to see the commands and options.',
  )
}

function knownElsewhere(
  { code, message }: CommanderError,
  { command, path, operands }: Place,
): string | undefined {
  const option = code === 'commander.unknownOption' ? /'(-[\w-]+)/.exec(message)?.[1] : undefined
  // `create` has an action of its own, so an unknown word after it counts as an argument.
  const isUnknown = option !== undefined || /^commander\.(unknownCommand|excessArguments)$/.test(code)
  const ofCommand = isUnknown && command.commands.length > 0 ? insteadOf([...path, ...operands]) : undefined
  return ofCommand ?? (option && insteadOfOption(path, option))
}

/** Suggests `validate cluster try` for `validate try`, but never a deletion. */
function meantBy({ code }: CommanderError, { command, path, operands }: Place): string | undefined {
  if (!['commander.unknownCommand', 'commander.unknownOption'].includes(code) || operands.length === 0)
    return undefined
  if (path[0] === 'delete') return undefined
  const verbs = command.commands.filter((verb) => verb.name() !== 'help')
  const verb = verbs.length === 1 ? verbs[0] : verbs.find((one) => one.name() === 'cluster')
  if (!verb) return undefined
  return `Did you mean \`${['holdfast', ...path, verb.name(), operands[0]].join(' ')}\`?`
}

/** Errors use the requested format, even if other arguments were wrong. */
function wantsJson(words: readonly string[]): boolean {
  return words.some(
    (word, index) =>
      word === '--output=json' ||
      word === '-ojson' ||
      ((word === '-o' || word === '--output') && words[index + 1] === 'json'),
  )
}
