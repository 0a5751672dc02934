import { resolve } from 'node:path'
import { InvalidArgumentError, Option } from 'commander'
import { InvalidInputError } from '../../base/errors.ts'
import { expandHome } from '../../base/system/home.ts'
import type { GivenFleet } from '../../features/fleet/operations/members.ts'
import type { Consent } from '../../features/fleet/pins.ts'
import type { CliCommand } from '../command.ts'
import { type Cli, type CommonOptions, givenTwice } from '../context.ts'
import { durationMs, listOption } from '../options.ts'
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

const addYes = 'Add --yes to apply the plan.'

function downAfterMs(text: string): number {
  if (durationMs(text) < 5_000)
    throw new InvalidArgumentError('It must be at least 5s, or one slow response would trigger a failover.')
  return durationMs(text)
}

const withClusters = (command: CliCommand, isMandatory: boolean): CliCommand =>
  command
    .addOption(
      new Option('--hub <cluster>', 'the cluster that manages the fleet').makeOptionMandatory(isMandatory),
    )
    .addOption(
      listOption(
        '--members <list>',
        'clusters that run applications; for an external cluster, use NAME=KUBECONFIG[#CONTEXT]',
      ).makeOptionMandatory(isMandatory),
    )
    .option(
      '--down-after <duration>',
      'how long a member can be unreachable before its applications fail over (initially 15s)',
      downAfterMs,
    )
    .option('--address <address>', 'on existing hosts: an unused IP address for exposed Services, or none')
    .option('--dns-zone <zone>', 'on AWS: the Route 53 hosted zone for exposed Services, or none')
    .option('-y, --yes', 'apply the plan')

async function givenFleet({ io }: Cli, options: FleetOptions): Promise<GivenFleet> {
  const { hub, downAfter: downAfterMs, address, dnsZone } = options
  const { externalMember } = await import('../../features/fleet/external-access.ts')
  const words = options.members
    ?.split(',')
    .map((word) => /^([^=]*)(?:=([^#]*)(?:#(.*))?)?$/s.exec(word) ?? [])
  const kubeconfigs = (words ?? []).flatMap(([, member = '', file, context]) =>
    // A shell does not expand `~` in the middle of a word.
    file === undefined ? [] : externalMember(member, resolve(io.cwd, expandHome(file)), context),
  )
  const members = words?.map(([, member = '']) => member)
  return { hub, members, kubeconfigs: await Promise.all(kubeconfigs), downAfterMs, address, dnsZone }
}

export const withConsent = (command: CliCommand): CliCommand =>
  command
    .option('--leave-data-behind', 'allow applications to move without their volumes, which are kept')
    .option('--delete-data', 'allow PVCs to be deleted with the objects that own them')

export const consentOf = ({ leaveDataBehind, deleteData }: Consent): Consent => ({
  leaveDataBehind,
  deleteData,
})

/** Adds a command that works on a fleet. */
export const fleetCommand = (
  parent: CliCommand,
  usage: string,
  description: string,
  example: string,
): CliCommand => parent.group(usage, description, `\nExamples:\n  holdfast fleet ${example}`).withState()

/** The commands that create, change and show a fleet. */
export function registerFleetVerbs(fleet: CliCommand, cli: Cli): void {
  const subcommand = (usage: string, description: string, example: string): CliCommand =>
    fleetCommand(fleet, usage, description, example).withOutput()
  const members = () => import('../../features/fleet/operations/members.ts')
  const status = () => import('../../features/fleet/operations/status.ts')

  const create = subcommand(
    'create <FLEET>',
    'Create a fleet from existing clusters. Without --yes, show the plan.',
    'create shop --hub hub --members east,west --yes',
  )
  withClusters(create, true).run(async (options: FleetOptions, name: string) => {
    const { hub = '', members: names = [], ...rest } = await givenFleet(cli, options)
    const given = { hub, members: names, ...rest }
    const plan = await cli.operate(options, async (operation) =>
      (await members()).createFleet(operation, name, given, options.yes ?? false),
    )
    showFleetPlan(cli, plan, options, options.yes ? undefined : addYes)
  })

  const update = subcommand(
    'update <FLEET>',
    'Change a fleet’s members or rebuild its hub. Without --yes, show the plan.',
    'update shop --members east,west,north --yes',
  )
  withConsent(withClusters(update, false)).run(async (options: FleetOptions, name: string) => {
    const given = await givenFleet(cli, options)
    const plan = await cli.operate(options, async (operation) =>
      (await members()).updateFleet(operation, name, given, options.yes ?? false, consentOf(options)),
    )
    showFleetPlan(cli, plan, options, options.yes ? undefined : addYes)
  })

  subcommand(
    'validate <FLEET>',
    'Check a fleet and its applications. Exits with 3 if a check fails.',
    'validate shop --wait 5m',
  )
    .option('--wait <duration>', 'timeout for all checks to pass', durationMs)
    .run(async (options: FleetOptions, name: string) => {
      const { waitForFleet } = await status()
      const health = await cli.operate(options, (operation) =>
        waitForFleet(operation, name, options.wait ?? 0),
      )
      showHealth(cli, health, options)
    })

  subcommand('list', 'List fleets.', 'list').run(async (options: FleetOptions) => {
    const [{ fleetNames, readFleet }, store] = await Promise.all([
      import('../../features/fleet/records.ts'),
      cli.store(options),
    ])
    const fleets = await Promise.all((await fleetNames(store)).map((name) => readFleet(store, name)))
    const listed = fleets.map((fleet) => ({ ...fleet, apps: fleet.apps.map(({ name }) => name) }))
    printItems(cli, options, { fleets: listed }, ['name', 'hub', 'members', 'drained', 'apps'], (one) => [
      one.name,
      one.hub,
      ...[one.members, one.drained, one.apps].map((names) => names.join(',') || '-'),
    ])
  })

  subcommand(
    'apps [FLEET]',
    'List a fleet’s applications: where each runs, why, and its address.',
    'apps shop',
  )
    .option('--fleet <name>', 'the fleet, if there are several')
    .run(async (options: FleetOptions, argument?: string) => {
      if (argument !== undefined && options.fleet !== undefined && argument !== options.fleet)
        throw givenTwice('fleets', argument, options.fleet)
      const name = argument ?? options.fleet ?? (await onlyFleet(cli, options))
      const { observeHealth } = await status()
      const { apps } = await cli.operate(options, (operation) => observeHealth(operation, name))
      showApps(cli, apps, options)
    })
}

export function registerFleetDelete(fleet: CliCommand, cli: Cli): CliCommand {
  const examples = `
Removes the fleet's engine and addresses. Its clusters and applications are kept.

Examples:
  holdfast fleet delete shop --yes
  holdfast fleet delete app shop web --yes`
  return fleet
    .group('delete [FLEET]', 'Delete a fleet, or one of its applications.', examples)
    .usage('[options] <FLEET> | app <FLEET> <APP>')
    .helpCommand(true)
    .withState()
    .option('--fleet <name>', 'the fleet, if it is named app or help')
    .option('-y, --yes', 'confirm the deletion')
    .run(async (options: FleetOptions & { fleet?: string }, argument: string | undefined) => {
      const [name, other] = [argument, options.fleet].filter((one) => one !== undefined)
      if (name === undefined || other !== undefined)
        throw new InvalidInputError('Specify one fleet', [], 'For example, `holdfast fleet delete shop`.')
      const { hub } = await (await import('../../features/fleet/records.ts')).readFleet(
        await cli.store(options),
        name,
      )
      const stays = 'Its clusters are kept, and applications keep running where they are.'
      if (!options.yes)
        return cli.io.out(
          `This would remove the engine from ${hub}, and the addresses of ${name}. ${stays}\n${addYes}\n`,
        )
      await cli.operate(options, async (operation) =>
        (await import('../../features/fleet/operations/delete.ts')).deleteFleet(operation, name),
      )
      cli.io.out(`Deleted fleet ${name}. ${stays}\n`)
    })
}

export async function onlyFleet(cli: Cli, options: CommonOptions): Promise<string> {
  const names = await (await import('../../features/fleet/records.ts')).fleetNames(await cli.store(options))
  const [only] = names
  if (only && names.length === 1) return only
  if (!only) throw new InvalidInputError('No fleets found', [], 'Create one with `holdfast fleet up NAME`.')
  throw new InvalidInputError(`Multiple fleets found: ${names.join(', ')}`, [], 'Specify one with --fleet.')
}
