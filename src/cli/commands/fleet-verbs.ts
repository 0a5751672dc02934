import { homedir } from 'node:os'
import { resolve } from 'node:path'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { InvalidInputError } from '../../base/errors.ts'
import type { GivenFleet } from '../../features/fleet/operations/members.ts'
import type { Consent } from '../../features/fleet/pins.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { durationMs, listOption, optionsOf, withCommonOptions, withOutput } from '../options.ts'
import { printItems } from '../print.ts'
import { showApps, showFleetPlan, showHealth } from '../show-fleet.ts'

interface FleetOptions extends CommonOptions, Consent {
  hub?: string
  members?: string
  downAfter?: number
  address?: string
  dnsZone?: string
  fleet?: string
  wait?: number
  yes?: boolean
}

const addYes = 'Add --yes to carry out the plan.'

function downAfterMs(text: string): number {
  if (durationMs(text) < 5_000)
    throw new InvalidArgumentError('It must be at least 5s, or one slow answer would move everything.')
  return durationMs(text)
}

const withClusters = (command: Command, isMandatory: boolean): Command =>
  command
    .addOption(new Option('--hub <cluster>', 'the cluster that decides').makeOptionMandatory(isMandatory))
    .addOption(
      listOption(
        '--members <list>',
        'the clusters that run applications; one that Holdfast did not create is NAME=KUBECONFIG[#CONTEXT]',
      ).makeOptionMandatory(isMandatory),
    )
    .option(
      '--down-after <duration>',
      'how long a member may be silent before its applications move (at first: 15s)',
      downAfterMs,
    )
    .option('--address <address>', 'on existing hosts: a free address for exposed Services, or none')
    .option('--dns-zone <zone>', 'on AWS: the zone of Route 53 for exposed Services, or none')
    .option('-y, --yes', 'carry out the plan')

async function givenFleet({ io }: Cli, options: FleetOptions): Promise<GivenFleet> {
  const { hub, downAfter: downAfterMs, address, dnsZone } = options
  const { foreignMember } = await import('../../features/fleet/foreign-access.ts')
  const words = options.members
    ?.split(',')
    .map((word) => /^([^=]*)(?:=([^#]*)(?:#(.*))?)?$/s.exec(word) ?? [])
  const kubeconfigs = (words ?? []).flatMap(([, member = '', file, context]) =>
    // A shell leaves `~` alone in the middle of a word.
    file === undefined
      ? []
      : foreignMember(member, resolve(io.cwd, file.replace(/^~(?=\/)/, homedir())), context),
  )
  const members = words?.map(([, member = '']) => member)
  return { hub, members, kubeconfigs: await Promise.all(kubeconfigs), downAfterMs, address, dnsZone }
}

export const withConsent = (command: Command): Command =>
  command
    .option('--leave-data-behind', 'also if an application would go on without its volumes, which stay')
    .option('--delete-data', 'also if claims would be deleted with the objects that own them')

export const consentOf = ({ leaveDataBehind, deleteData }: Consent): Consent => ({
  leaveDataBehind,
  deleteData,
})

/** Adds a subcommand with the usual options. */
export const subcommand = (parent: Command, usage: string, description: string, example: string): Command =>
  withOutput(withCommonOptions(parent.command(usage).description(description))).addHelpText(
    'after',
    `\nExamples:\n  holdfast ${example}`,
  )

/** What `create`, `update`, `validate`, `get` and `delete` do with fleets. */
export function registerFleetVerbs(program: Command, cli: Cli): void {
  const below = (verb: string): Command => program.commands.find((one) => one.name() === verb) ?? program
  const members = () => import('../../features/fleet/operations/members.ts')
  const status = () => import('../../features/fleet/operations/status.ts')

  const create = subcommand(
    below('create'),
    'fleet <FLEET>',
    'Join clusters to a fleet. Without --yes, show the plan.',
    'create fleet shop --hub hub --members east,west --yes',
  )
  withClusters(create, true).action(async (name: string, _: unknown, self: Command) => {
    const options = optionsOf<FleetOptions>(self)
    const { hub = '', members: names = [], ...rest } = await givenFleet(cli, options)
    const given = { hub, members: names, ...rest }
    const plan = await cli.operate(options, async (operation) =>
      (await members()).createFleet(operation, name, given, options.yes ?? false),
    )
    showFleetPlan(cli, plan, options, options.yes ? undefined : addYes)
  })

  const update = subcommand(
    below('update'),
    'fleet <FLEET>',
    'Change a fleet’s clusters, or rebuild its hub. Without --yes, show the plan.',
    'update fleet shop --members east,west,north --yes',
  )
  withConsent(withClusters(update, false)).action(async (name: string, _: unknown, self: Command) => {
    const options = optionsOf<FleetOptions>(self)
    const given = await givenFleet(cli, options)
    const plan = await cli.operate(options, async (operation) =>
      (await members()).updateFleet(operation, name, given, options.yes ?? false, consentOf(options)),
    )
    showFleetPlan(cli, plan, options, options.yes ? undefined : addYes)
  })

  subcommand(
    below('validate'),
    'fleet <FLEET>',
    'Check a fleet and its applications. The exit code is 3 if a check fails.',
    'validate fleet shop --wait 5m',
  )
    .option('--wait <duration>', 'how long to wait until everything works', durationMs)
    .action(async (name: string, _: unknown, self: Command) => {
      const options = optionsOf<FleetOptions>(self)
      showHealth(
        cli,
        await cli.operate(options, async (operation) =>
          (await status()).waitForFleet(operation, name, options.wait ?? 0),
        ),
        options,
      )
    })

  subcommand(below('get'), 'fleets', 'List fleets.', 'get fleets')
    .alias('fleet')
    .action(async (_: unknown, self: Command) => {
      const options = optionsOf<FleetOptions>(self)
      const [{ fleetNames, readFleet }, store] = await Promise.all([
        import('../../features/fleet/records.ts'),
        cli.store(options),
      ])
      const fleets = await Promise.all((await fleetNames(store)).map((name) => readFleet(store, name)))
      const listed = fleets.map((fleet) => ({ ...fleet, apps: fleet.apps.map(({ name }) => name) }))
      printItems(cli, options, listed, ['name', 'hub', 'members', 'drained', 'apps'], (one) => [
        one.name,
        one.hub,
        ...[one.members, one.drained, one.apps].map((names) => names.join(',') || '-'),
      ])
    })

  subcommand(
    below('get'),
    'apps',
    'List a fleet’s applications: where each runs, why, and its address.',
    'get apps --fleet shop',
  )
    .option('--fleet <name>', 'the fleet, if there are several')
    .action(async (_: unknown, self: Command) => {
      const options = optionsOf<FleetOptions>(self)
      const name = options.fleet ?? (await onlyFleet(cli, options))
      showApps(
        cli,
        (await cli.operate(options, async (operation) => (await status()).observeHealth(operation, name)))
          .apps,
        options,
      )
    })

  withCommonOptions(below('delete').command('fleet <FLEET>'))
    .description('Remove a fleet’s engine and addresses. Its clusters and applications stay.')
    .option('-y, --yes', 'delete it')
    .addHelpText('after', '\nExamples:\n  holdfast delete fleet shop --yes')
    .action(async (name: string, _: unknown, self: Command) => {
      const options = optionsOf<FleetOptions>(self)
      const { hub } = await (await import('../../features/fleet/records.ts')).readFleet(
        await cli.store(options),
        name,
      )
      const stays = 'Its clusters stay, and applications keep running where they are.'
      if (!options.yes)
        return cli.io.out(
          `This would remove the engine from ${hub}, and the addresses of ${name}. ${stays}\n${addYes}\n`,
        )
      await cli.operate(options, async (operation) =>
        (await import('../../features/fleet/operations/delete.ts')).deleteFleet(operation, name),
      )
      cli.io.out(`Fleet ${name} is deleted. ${stays}\n`)
    })
}

export async function onlyFleet(cli: Cli, options: CommonOptions): Promise<string> {
  const names = await (await import('../../features/fleet/records.ts')).fleetNames(await cli.store(options))
  const [only] = names
  if (only && names.length === 1) return only
  if (!only) throw new InvalidInputError('There is no fleet', [], 'Create one with `holdfast fleet up NAME`.')
  throw new InvalidInputError(`There are several fleets: ${names.join(', ')}`, [], 'Name one with --fleet.')
}
