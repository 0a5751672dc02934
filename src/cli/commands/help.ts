import type { Command } from 'commander'
import { InvalidInputError } from '../../base/errors.ts'
import type { Cli } from '../context.ts'
import { resolveCommand } from '../resolve-command.ts'

/** `help create cluster`. Commander's own help command accepts only one word. */
export function registerHelp(program: Command, _: Cli): void {
  program
    .command('help [COMMAND...]')
    .description('Show what a command does.')
    .addHelpText('after', '\nExamples:\n  holdfast help\n  holdfast help create cluster')
    .action((words: string[]) => {
      const { command, operands } = resolveCommand(program, words)
      const [unknown] = operands
      if (unknown !== undefined && command.commands.length > 0) {
        throw new InvalidInputError(
          `There is no command "${words.join(' ')}"`,
          [],
          `See \`holdfast ${['help', ...words.slice(0, words.indexOf(unknown))].join(' ')}\`.`,
        )
      }
      command.outputHelp()
    })
}
