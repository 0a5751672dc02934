import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Argument, Command, Option } from 'commander'
import { kubernetes } from '../base/constants.ts'
import { homeFolders } from '../base/system/home.ts'
import { type Cli, storeOf } from './context.ts'
import { type Position, resolveCommand } from './resolve-command.ts'

/** A possible next word. */
interface Candidate {
  word: string
  description?: string
}

/** Makes the shell's script complete file names. */
const fileNames: Candidate[] = [{ word: ':files' }]

/**
 * Prints the possible completions of the last of `words`, one per line, with a description after a tab. The shells'
 * scripts call this on each TAB, so it loads little, starts nothing and creates no directory. On errors it prints
 * nothing.
 */
export async function complete(cli: Cli, program: Command, words: readonly string[]): Promise<void> {
  const found = await candidates(cli, program, words).catch(() => [])
  for (const { word, description } of found) cli.data(description ? `${word}\t${description}\n` : `${word}\n`)
}

async function candidates(cli: Cli, program: Command, words: readonly string[]): Promise<Candidate[]> {
  const current = words.at(-1) ?? ''
  const position = resolveCommand(program, words.slice(0, -1))
  if (position.pending) return beginning(current, await valuesOfOption(cli, position, position.pending))
  if (position.command.name() === 'help')
    return verbs(resolveCommand(program, position.operands).command, current)
  if (current.startsWith('-') && !position.passedOn) return options(cli, position, current)
  if (position.command.commands.length > 0) return verbs(position.command, current)
  const argument = nextArgument(position)
  return argument ? beginning(current, await valuesOfArgument(cli, position, argument)) : []
}

function nextArgument({ command, operands, passedOn }: Position): Argument | undefined {
  const { registeredArguments } = command
  const last = registeredArguments.at(-1)
  if (passedOn) return undefined
  return registeredArguments[operands.length] ?? (last?.variadic ? last : undefined)
}

const beginning = (current: string, found: Candidate[]): Candidate[] =>
  found === fileNames ? found : found.filter(({ word }) => word.startsWith(current))

/** Suggests aliases only if no name matches, to avoid offering both `clusters` and `cluster`. */
function verbs(parent: Command, current: string): Candidate[] {
  const matches = (commands: readonly Command[], wordsOf: (command: Command) => string[]): Candidate[] =>
    beginning(
      current,
      commands.flatMap((one) =>
        wordsOf(one).map((word) => ({ word, description: firstSentence(one.description()) })),
      ),
    )
  const visible = parent
    .createHelp()
    .visibleCommands(parent)
    .filter((one) => parent.commands.includes(one))
  const named = matches(visible, (one) => [one.name()])
  return named.length > 0 ? named : matches(parent.commands, (one) => [one.name(), ...one.aliases()])
}

/** `--cl` or `--cluster=tr`. */
async function options(cli: Cli, position: Position, current: string): Promise<Candidate[]> {
  const { command } = position
  const named = command.options.find(({ long, required }) => required && current.startsWith(`${long}=`))
  if (!named) {
    const longs = command
      .createHelp()
      .visibleOptions(command)
      .map(({ long, description }) => ({ word: long ?? '', description }))
    return beginning(current, longs)
  }
  const values = await valuesOfOption(cli, position, named)
  if (values === fileNames) return values
  return beginning(
    current,
    values.map((value) => ({ ...value, word: `${named.long}=${value.word}` })),
  )
}

const firstSentence = (text: string): string => text.split(/[.;] |\.$/)[0] ?? ''

async function valuesOfOption(cli: Cli, position: Position, option: Option): Promise<Candidate[]> {
  if (option.argChoices) return candidatesOf(option.argChoices)
  if (option.long === '--kubernetes-version') return candidatesOf(kubernetes.supportedVersions)
  if (option.long === '--cloud') return candidatesOf((await import('../clouds/registry.ts')).cloudNames)
  if (option.attributeName() === 'name') return candidatesOf(await clusterNames(cli, position))
  if (option.attributeName() === 'on') return candidatesOf(await machineNames(cli, position))
  return option.flags.includes('<file>') ? fileNames : []
}

async function valuesOfArgument(cli: Cli, position: Position, argument: Argument): Promise<Candidate[]> {
  if (argument.argChoices) return argument.argChoices.map((word) => ({ word }))
  switch (argument.name()) {
    case 'NAME':
      // The name of an existing cluster is not valid for a new one.
      return position.path[0] === 'create' ? [] : candidatesOf(await clusterNames(cli, position))
    case 'GROUP':
      return candidatesOf([...(await groupNames(cli, position)), ...(await clustersOfGet(cli, position))])
    case 'MACHINE':
      return candidatesOf(await machineNames(cli, position))
    case 'FILE':
    case 'IMAGE':
      return fileNames
    default:
      return []
  }
}

const candidatesOf = (words: readonly string[]): Candidate[] => [...new Set(words)].map((word) => ({ word }))

const homeOf = ({ io }: Cli): string => homeFolders(io.env, io.userHome).home

async function storeKeys(cli: Cli, position: Position): Promise<string[]> {
  const url =
    position.values.get('state') ?? (storeOf(cli.io.env) || pathToFileURL(join(homeOf(cli), 'store')).href)
  const store = await cli.store({ state: url })
  return store.list('')
}

const matching = (keys: readonly string[], pattern: RegExp): string[] =>
  keys.flatMap((key) => pattern.exec(key)?.[1] ?? [])

const clusterNames = async (cli: Cli, position: Position): Promise<string[]> =>
  matching(await storeKeys(cli, position), /^([^/]+)\/cluster\.yaml$/)

/** `get ig try` lists a cluster's groups, but `edit ig` accepts only a group. */
const clustersOfGet = async (cli: Cli, position: Position): Promise<string[]> =>
  position.path[0] === 'get' && position.operands.length === 0 && !position.values.has('name')
    ? clusterNames(cli, position)
    : []

const namedCluster = (cli: Cli, position: Position): string | undefined =>
  position.values.get('name') ?? (cli.io.env['HOLDFAST_CLUSTER'] || undefined)

/** Groups of the named cluster, or of all clusters. */
async function groupNames(cli: Cli, position: Position): Promise<string[]> {
  const cluster = namedCluster(cli, position)
  const keys = await storeKeys(cli, position)
  const wanted = cluster === undefined ? keys : keys.filter((key) => key.startsWith(`${cluster}/`))
  return matching(wanted, /^[^/]+\/groups\/([^/]+)\.yaml$/)
}

/** Read from the local cloud's files, so its process does not have to run. */
async function machineNames(cli: Cli, position: Position): Promise<string[]> {
  const { clusterNames: recorded, readCluster } = await import('../clouds/local/records/records.ts')
  const home = { dir: homeOf(cli) }
  const cluster = namedCluster(cli, position)
  const clusters = cluster === undefined ? await recorded(home) : [cluster]
  const records = await Promise.all(clusters.map((name) => readCluster(home, name)))
  return records.flatMap((one) => one?.machines.map(({ id }) => id) ?? [])
}
