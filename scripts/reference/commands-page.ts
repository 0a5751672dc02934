import type { Command, Option } from 'commander'
import type { CliCommand } from '../../src/cli/command.ts'
import { createCli } from '../../src/cli/context.ts'
import type { Io } from '../../src/cli/io.ts'
import { buildProgram, hiddenAliases } from '../../src/cli/program.ts'
import { code, fenced, page, table } from './markdown.ts'

const introduction = `# Commands

<!-- Written by \`npm run reference\` from the help of src/cli/commands. -->

\`holdfast COMMAND --help\` shows the same in your terminal. [What is supported](../supported.md#features) says which commands work on
which cloud.`

const conventions = `## Common options

Every command that works on one cluster takes \`--cluster NAME\`, before or after the command. Where a command shows \`[NAME]\`, you can
also name the cluster there. If you have only one cluster, you can leave the name out, except with \`delete cluster\` and \`host release\`.
\`kubectl\` reads \`--cluster\` and \`--state\` only before its first argument, and also takes the cluster's name in the kubeconfig, such as
\`holdfast-try\`.

- \`--state URL\` selects the state store: a folder (\`file:///some/folder\`) or a bucket (\`s3://bucket/folder\`).
- \`-o table|json|yaml\` selects the output format of [every command that lists or judges something](json.md). With \`-o json\`, errors are JSON too.
- Durations look like \`90s\`, \`2m30s\` or \`1h\`.

Results go to standard output. Progress, notes and errors go to standard error. Without a terminal, the start and end of each step are printed
at once, and its progress at most every ten seconds. Ctrl-C stops after the current step; run the same command again to continue.
[Errors](errors.md) lists the exit codes.

## Variables

| Variable | Purpose |
|---|---|
| \`HOLDFAST_HOME\`, \`HOLDFAST_CACHE\` | [folders for clusters and for assets](../local.md#where-things-are) |
| \`HOLDFAST_CLUSTER\` | the default for \`--cluster\`. \`demo\` and \`host release\` ignore it |
| \`HOLDFAST_STATE_STORE\` | the default for \`--state\`. Without it, kops' \`KOPS_STATE_STORE\` is used |
| \`HOLDFAST_BACKUPS_ACCESS_KEY_ID\`, \`HOLDFAST_BACKUPS_SECRET_ACCESS_KEY\` | the key for a [destination of backups](../backups.md#add-a-destination) |
| \`HOLDFAST_SUDO=0\` | keeps Holdfast from [calling sudo](local.md#sudo) for local clusters |
| \`HOLDFAST_QUIET=1\` | hides progress, notes and warnings |
| \`HOLDFAST_PROGRESS=json\` | prints them as [events](json.md#progress) for programs |
| \`HOLDFAST_DEBUG=1\` | shows where in the source code an error comes from |
| \`HTTPS_PROXY\`, \`HOLDFAST_DEBIAN_MIRROR\` and others | [proxies and mirrors](assets.md#behind-a-proxy) |
| \`NO_COLOR\` | disables colors |`

/** The text above explains these once. */
const commonOptions = ['--cluster', '--state', '--output', '--help']

export function commandsPage(): string {
  const commands = listedBelow(buildProgram(createCli({ env: {} } as Io)))
  const overview = [...Map.groupBy(commands, (command) => command.helpGroup())].map(([heading, some]) => [
    heading.replace(/:$/, ''),
    some.map((command) => `[${code(command.name())}](#${command.name()})`).join(', '),
  ])
  const spellings = Object.entries(hiddenAliases).map(([older, current]) => [code(older), code(current)])
  return page([
    introduction,
    table(['Topic', 'Commands'], overview),
    conventions,
    ...commands.flatMap((command) => sections(command, [command.name()])),
    '## Older spellings',
    'These keep working, with the same options, JSON and exit codes. The help does not list them.',
    table(['Older', 'Current'], [['`--name`, as in kops', '`--cluster`'], ...spellings]),
  ])
}

/** Without hidden aliases, and without the `help` that commander adds to every group. */
const listedBelow = (command: Command): CliCommand[] =>
  command
    .createHelp()
    .visibleCommands(command)
    .filter((one): one is CliCommand => command.commands.includes(one))

function sections(command: CliCommand, words: readonly string[]): string[] {
  const help = command.createHelp()
  const options = help.visibleOptions(command).filter(({ long = '' }) => !commonOptions.includes(long))
  const row = (option: Option): string[] => [code(option.flags), help.optionDescription(option)]
  const below = listedBelow(command)
  const isGroup = below.length > 0 && options.length === 0
  const usage = [
    'holdfast',
    ...words,
    command
      .usage()
      .replaceAll(/\[(options|command)\]/g, '')
      .trim(),
  ]
    .join(' ')
    .trim()
  const aliases = command.aliases().map((alias) => ` Also called ${code(alias)}.`)
  const inherits = command.examples === (command.parent as CliCommand).examples
  return [
    `${words.length === 1 ? '##' : '###'} ${words.join(' ')}`,
    isGroup ? '' : code(usage),
    `${command.description()}${aliases.join('')}`,
    options.length > 0 ? table(['Option', 'Meaning'], options.map(row)) : '',
    ...(inherits ? [] : notesAndExamples(command.examples)),
    ...below.flatMap((one) => sections(one, [...words, one.name()])),
  ]
}

/** In the help, two blanks separate an example from its explanation. */
function notesAndExamples(text: string): string[] {
  const [notes = '', examples = ''] = text.split(/^Examples?:\n/m)
  const paragraphs = notes.trim().split('\n\n')
  const lines = examples
    .trimEnd()
    .replaceAll(/^ {2}/gm, '')
    .replaceAll(/(?<=\S {2,})(?=\S)/g, '# ')
  return [...paragraphs.map((one) => (/^ /m.test(one) ? fenced('text', one) : one)), fenced('sh', lines)]
}
