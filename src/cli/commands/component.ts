import { Argument, type Command, Option } from 'commander'
import { HoldfastError, InvalidInputError } from '../../base/errors.ts'
import { type ComponentName, componentNames, isComponent } from '../../core/quorum/components.ts'
import { nearest, orList } from '../../spec/nearest.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { optionsOf, withCommonOptions, withOutput } from '../options.ts'
import { printData, renderTable } from '../print.ts'

interface ComponentOptions extends CommonOptions {
  on?: string[]
  force?: boolean
  rolling?: boolean
}

const examples = `
Components: ${componentNames.join(', ')}

Examples:
  holdfast component status
  holdfast component stop kube-scheduler --on master-a-x7k2p
  holdfast component start
  holdfast component restart kube-apiserver --rolling`

const actions = {
  stop: 'Stop components and keep them stopped, even after a reboot.',
  start: 'Start components. Without a name, start all that were stopped.',
  restart: 'Restart components.',
} as const

export function registerComponent(program: Command, cli: Cli): void {
  const component = program
    .command('component')
    .description('Show, stop, start or restart the parts of Kubernetes on the machines.')
    .addHelpText('after', examples)
  verb(component, 'status', 'Show the components of each machine.').action(
    async (words: string[], _: unknown, self: Command) => {
      const names = known(words)
      const options = optionsOf<ComponentOptions>(self)
      const [{ findPlace }, { observeComponents }, { componentHeadings, componentRows }] = await Promise.all([
        import('../../operations/components/place.ts'),
        import('../../operations/components/observe.ts'),
        import('../component-row.ts'),
      ])
      const seen = await cli.operate(options, async (operation) => {
        const { agents, chosen } = await findPlace(
          operation,
          cli.givenName(undefined, options),
          options.on ?? [],
        )
        return observeComponents(agents, chosen)
      })
      const shown = seen.filter((one) => names.length === 0 || names.includes(one.component))
      if (options.output === 'json' || options.output === 'yaml') return printData(cli, shown, options.output)
      cli.io.out(renderTable(componentHeadings, componentRows(shown, Date.now())))
    },
  )
  for (const action of ['stop', 'start', 'restart'] as const) {
    const command = verb(component, action, actions[action])
    if (action !== 'start') command.option('--force', 'even if the API or etcd stops working')
    if (action === 'restart') command.option('--rolling', 'one machine after the other')
    command.action(async (words: string[], _: unknown, self: Command) => {
      const names = known(words)
      if (names.length === 0 && action !== 'start') {
        throw new InvalidInputError(`Name what to ${action}`, [], `There is ${orList(componentNames)}.`)
      }
      await change(cli, action, names, optionsOf<ComponentOptions>(self))
    })
  }
}

const verb = (component: Command, name: string, description: string): Command =>
  withOutput(
    withCommonOptions(
      component
        .command(name)
        .description(description)
        .addArgument(completing(new Argument('[COMPONENT...]')))
        .addHelpText('after', examples),
    ),
  ).addOption(
    new Option('--on <machine>', 'only on this machine; can be repeated').argParser(
      (machine: string, former: string[] = []) => [...former, machine],
    ),
  )

/** Suggested by completion. Wrong values are rejected below, with a suggestion. */
const completing = (argument: Argument): Argument =>
  Object.assign(argument, { argChoices: [...componentNames] })

function known(words: readonly string[]): ComponentName[] {
  return words.flatMap((word) => {
    if (isComponent(word)) return [word]
    if (word === 'etcd') return ['etcd-main', 'etcd-events']
    const meant = nearest(word, componentNames)
    throw new HoldfastError('component-unknown', `There is no component "${word}"`, {
      remedy: `${meant ? `Did you mean ${meant}? ` : ''}There is ${orList(componentNames)}.`,
      exitCode: 2,
    })
  })
}

async function change(
  cli: Cli,
  action: 'stop' | 'start' | 'restart',
  names: readonly ComponentName[],
  options: ComponentOptions,
): Promise<void> {
  const [{ findPlace }, { changeComponents }] = await Promise.all([
    import('../../operations/components/place.ts'),
    import('../../operations/components/component.ts'),
  ])
  const changed = await cli.operate(options, async (operation) => {
    const place = await findPlace(operation, cli.givenName(undefined, options), options.on ?? [])
    const { force = false, rolling = false } = options
    return changeComponents(operation, place, action, { names, force, rolling })
  })
  if (options.output === 'json' || options.output === 'yaml') return printData(cli, changed, options.output)
  if (changed.length === 0) return cli.io.err('There was nothing to do.\n')
  const rows = changed.map((one) => [
    one.machine,
    one.component,
    one.state,
    `${(one.afterMs / 1000).toFixed(1)} s`,
  ])
  cli.io.out(renderTable(['machine', 'component', 'state', 'after'], rows))
}
