import { Command, InvalidArgumentError, Option } from 'commander'
import { type Cli, type CommonOptions, givenTwice } from './context.ts'

/** A commander command with the options, help and handling that all Holdfast commands share. */
export class CliCommand extends Command {
  readonly cli: Cli
  #examples = ''

  constructor(cli: Cli, name?: string) {
    super(name)
    this.cli = cli
  }

  /** The text appended to the help. */
  get examples(): string {
    return this.#examples
  }

  override createCommand(name?: string): CliCommand {
    return new CliCommand(this.cli, name)
  }

  /**
   * Adds a command that has no options yet, such as one that only holds subcommands.
   * @param examples appended to the help. Default: this command's.
   */
  group(usage: string, description: string, examples = this.#examples): CliCommand {
    const command = this.command(usage).description(description)
    command.#examples = examples
    return command.addHelpText('after', examples)
  }

  /** Adds a command that works on a cluster. */
  subcommand(usage: string, description: string, examples?: string): CliCommand {
    return this.group(usage, description, examples).withCluster()
  }

  withCluster(): this {
    const option = new Option('--cluster <name>', 'cluster name (or HOLDFAST_CLUSTER)').argParser(once)
    // It shares its value with `--name`, so that the two cannot disagree.
    return this.addOption(Object.assign(option, { attributeName: () => 'name' })).withState()
  }

  /**
   * `--state`, and kops' `--name`, which scripts pass even to commands that need no cluster. Those do not take
   * `--cluster`: `fleet apply` would silently ignore it as a misspelled `--clusters`.
   */
  withState(): this {
    return this.addOption(
      new Option('--name <name>', 'alias for --cluster').argParser(once).hideHelp(),
    ).option('--state <url>', 'state store, file:///… or s3://… (or HOLDFAST_STATE_STORE)', once)
  }

  withOutput(): this {
    return this.addOption(
      new Option('-o, --output <format>', 'output format')
        .choices(['table', 'json', 'yaml'])
        .default('table'),
    )
  }

  /** For commands that connect to hosts over SSH. */
  withHostKeys(): this {
    return this.option('--accept-new-host-keys', 'trust SSH host keys on first connection')
  }

  /** For commands that call `refuseLosses`. */
  withDeleteData(description = 'go ahead even if that deletes data or settings'): this {
    return this.option('--delete-data', description)
  }

  /** Sets the action. It gets the options, including those given before the command, and then the arguments. */
  run<Options extends CommonOptions, Words extends unknown[]>(
    action: (options: Options, ...words: Words) => unknown,
  ): this {
    return this.action(async () => {
      await action(optionsOf(this) as Options, ...(this.processedArgs as Words))
    })
  }

  /** Like `run`, for the declared cluster that NAME, `--cluster` or the environment selects. */
  runOnCluster<Options extends CommonOptions>(
    action: (name: string, options: Options, argument: string) => unknown,
  ): this {
    const takesName = this.registeredArguments[0]?.name() === 'NAME'
    return this.run(async (options: Options, argument: string) =>
      action(await this.cli.clusterName(takesName ? argument : undefined, options), options, argument),
    )
  }
}

/** Two different clusters or stores are an error; we never guess. */
function once(value: string, former: string | undefined): string {
  if (former === undefined || former === value) return value
  throw new InvalidArgumentError(`It was already set to ${former}`)
}

const levelsOf = (command: Command | null): Command[] =>
  command ? [...levelsOf(command.parent), command] : []

/**
 * A command's own options, combined with those given before the command. The last value wins.
 * @throws InvalidInputError if two different clusters or stores are given
 */
function optionsOf(command: Command): CommonOptions {
  const given = levelsOf(command).flatMap((level) =>
    Object.entries(level.opts()).filter(([key]) => level.getOptionValueSource(key) !== 'default'),
  )
  for (const [key, what] of Object.entries({ name: 'clusters', state: 'state stores' })) {
    const [first, second] = new Set(given.filter(([other]) => other === key).map(([, value]) => value))
    if (second !== undefined) throw givenTwice(what, first, second)
  }
  return { ...command.opts(), ...Object.fromEntries(given) }
}
