import { existsSync } from 'node:fs'
import { chown } from 'node:fs/promises'
import { resolve } from 'node:path'
import { type Command, Option } from 'commander'
import { InvalidInputError } from '../../base/errors.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { optionsOf, wholeNumber, withCommonOptions, withOutput } from '../options.ts'
import { printData } from '../print.ts'

interface BundleOptions extends CommonOptions {
  file?: string
  tail: number
}

const examples = `
Examples:
  holdfast support-bundle try
  holdfast support-bundle try --file try.tar.gz --tail 10000`

export function registerSupportBundle(program: Command, cli: Cli): void {
  const bundle = program
    .command('support-bundle [NAME]')
    .description('Collect a cluster’s state and logs in one file, without its secrets.')
    .option('--file <path>', 'where to write it (default: NAME-support-TIME.tar.gz)')
    .addOption(new Option('--tail <lines>', 'lines of each log').argParser(wholeNumber).default(2000))
    .addHelpText('after', examples)
  withOutput(withCommonOptions(bundle)).action(
    async (argument: string | undefined, _: unknown, self: Command) => {
      const options = optionsOf<BundleOptions>(self)
      const name = await cli.clusterName(argument, options)
      const time = new Date()
        .toISOString()
        .replaceAll(/[-:]|\.\d+/g, '')
        .toLowerCase()
      const file = resolve(cli.io.cwd, options.file ?? `${name}-support-${time}.tar.gz`)
      if (existsSync(file))
        throw new InvalidInputError(`${file} exists`, [], 'Remove it, or name another --file.')
      const { writeSupportBundle } = await import('../../operations/support/bundle.ts')
      const written = await cli.operateOn(options, name, (operation, cluster) =>
        writeSupportBundle(operation, cluster, { file, lines: options.tail }),
      )
      if (cli.io.caller) await chown(file, cli.io.caller.uid, cli.io.caller.gid)
      const { output = 'table' } = options
      if (output !== 'table') return printData(cli, written, output)
      for (const line of written.missing) cli.io.err(`Not collected: ${line}\n`)
      cli.io.out(
        `Wrote ${written.files.length} files to ${file}.\nIt has names and addresses. Read it before you share it.\n`,
      )
    },
  )
}
