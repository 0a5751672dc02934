import { Argument, Option } from 'commander'
import { HoldfastError, InvalidInputError } from '../../base/errors.ts'
import { type ComponentName, componentNames, isComponent } from '../../core/quorum/components.ts'
import type { ComponentStatus } from '../../operations/components/observe.ts'
import { nearest } from '../../spec/nearest.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { isTable, printResult, renderTable } from '../print.ts'

interface ComponentOptions extends CommonOptions {
  on?: string[]
  force?: boolean
  rolling?: boolean
}

const examples = `
Components:
  ${componentNames.slice(0, 4).join(', ')},
  ${componentNames.slice(4).join(', ')}

Examples:
  holdfast component status try
  holdfast component stop kube-scheduler --on master-a-x7k2p
  holdfast component start
  holdfast component restart try kube-apiserver --rolling`

const actions = {
  stop: 'Stop components and keep them stopped, even after a reboot.',
  start: 'Start components. Defaults to all stopped components.',
  restart: 'Restart components.',
} as const

export function registerComponent(program: CliCommand, cli: Cli): void {
  const component = program.group(
    'component',
    'Show, stop, start or restart Kubernetes components on machines.',
    examples,
  )
  verb(component, 'status', 'Show component status on each machine.').run(
    async (options: ComponentOptions, words: string[]) => {
      const { names, cluster } = await parseWords(cli, words, options)
      const [{ findTargets }, { observeComponents }] = await Promise.all([
        import('../../operations/components/targets.ts'),
        import('../../operations/components/observe.ts'),
      ])
      const observed = await cli.operate(options, async (operation) => {
        const { agents, chosen } = await findTargets(operation, cluster, options.on ?? [])
        return observeComponents(agents, chosen, { details: true })
      })
      const shown = observed.filter((one) => names.length === 0 || names.includes(one.component))
      printResult(cli, options, shown, renderTable(componentHeadings, componentRows(shown, Date.now())))
    },
  )
  for (const action of ['stop', 'start', 'restart'] as const) {
    const command = verb(component, action, actions[action])
    if (action !== 'start') command.option('--force', 'proceed even if it takes down the API or etcd')
    if (action === 'restart') command.option('--rolling', 'restart one machine at a time')
    command.run(async (options: ComponentOptions, words: string[]) => {
      const { names, cluster } = await parseWords(cli, words, options)
      if (names.length === 0 && action !== 'start') {
        throw new InvalidInputError(
          `Specify a component to ${action}`,
          [],
          `Valid components: ${componentNames.join(', ')}.`,
        )
      }
      await change(cli, action, names, cluster, options)
    })
  }
}

const verb = (component: CliCommand, name: string, description: string): CliCommand =>
  component
    .subcommand(name, description)
    .usage('[options] [NAME] [COMPONENT...]')
    .addArgument(completing(new Argument('[COMPONENT...]')))
    .withOutput()
    .addOption(
      new Option('--on <machine>', 'only on this machine; can be repeated').argParser(
        (machine: string, former: string[] = []) => [...former, machine],
      ),
    )

/** Suggested by completion. Wrong values are rejected below, with a suggestion. */
const completing = (argument: Argument): Argument =>
  Object.assign(argument, { argChoices: [...componentNames] })

/** One of the arguments may name the cluster. Components take precedence over a cluster of the same name. */
async function parseWords(cli: Cli, words: readonly string[], options: CommonOptions) {
  const word = words.find((one) => !isComponent(one) && one !== 'etcd')
  const name = word !== undefined && (await isCluster(cli, word, options)) ? word : undefined
  const [names, cluster] = [known(words.filter((one) => one !== name)), cli.givenName(name, options)]
  await cli.becomeRootFor(cluster, options)
  return { names, cluster }
}

async function isCluster(cli: Cli, word: string, options: CommonOptions): Promise<boolean> {
  const { declaredClusters } = await import('../../state/declared.ts')
  // These commands work while the state store is down. The cloud then decides whether the cluster exists.
  return (await declaredClusters(await cli.store(options)).catch(() => [word])).includes(word)
}

function known(words: readonly string[]): ComponentName[] {
  return words.flatMap((word) => {
    if (isComponent(word)) return [word]
    if (word === 'etcd') return ['etcd-main', 'etcd-events']
    const meant = nearest(word, componentNames)
    throw new HoldfastError('component-unknown', `Unknown component "${word}"`, {
      remedy: `${meant ? `Did you mean ${meant}? ` : ''}Valid components: ${componentNames.join(', ')}.`,
    })
  })
}

async function change(
  cli: Cli,
  action: 'stop' | 'start' | 'restart',
  names: readonly ComponentName[],
  cluster: string | undefined,
  options: ComponentOptions,
): Promise<void> {
  const [{ findTargets }, { changeComponents }] = await Promise.all([
    import('../../operations/components/targets.ts'),
    import('../../operations/components/component.ts'),
  ])
  const changed = await cli.operate(options, async (operation) => {
    const place = await findTargets(operation, cluster, options.on ?? [])
    const { force = false, rolling = false } = options
    return changeComponents(operation, place, action, { names, force, rolling })
  })
  if (isTable(options) && changed.length === 0) return cli.io.err('Nothing to do.\n')
  const rows = changed.map((one) => [
    one.machine,
    one.component,
    one.state,
    `${(one.afterMs / 1000).toFixed(1)} s`,
  ])
  printResult(cli, options, changed, renderTable(['machine', 'component', 'state', 'after'], rows))
}

const componentHeadings = [
  'machine',
  'component',
  'state',
  'since',
  'restarts',
  'leads',
  'version',
  'certificate',
]

const dayMs = 24 * 3600 * 1000

const componentRows = (components: readonly ComponentStatus[], nowMs: number): string[][] =>
  components.map((one) => [
    one.machine,
    one.component,
    one.state,
    one.since ? inUnits(nowMs - Date.parse(one.since)) : '-',
    one.restarts === undefined ? '-' : String(one.restarts),
    one.leads === undefined ? '-' : one.leads ? 'yes' : 'no',
    one.version ?? '-',
    one.certificateExpires ? `${Math.floor((Date.parse(one.certificateExpires) - nowMs) / dayMs)} d` : '-',
  ])
