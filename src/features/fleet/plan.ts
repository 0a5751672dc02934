import { error, type Problem, warning } from '../../base/errors.ts'
import { labelError } from '../../spec/names.ts'
import { andList } from '../../spec/nearest.ts'
import { appOnHub } from './hub-objects.ts'
import { activePins } from './pins.ts'
import type { DeclaredFleet } from './records.ts'

/** Plans the steps from the observed fleet to the declared one. Pure. */

export interface FleetStep {
  action:
    | 'open-network'
    | 'reset-hub'
    | 'prepare-hub'
    | 'register-member'
    | 'drain-member'
    | 'undrain-member'
    | 'apply-app'
    | 'remove-member'
    | 'start-engine'
    | 'set-front-door'
  /** The hub, a member, an application or the fleet. */
  name: string
  reason: string
}

export interface ObservedFleet {
  /** The unreachable clusters by name, with the reason. */
  silent: ReadonlyMap<string, string>
  /** The hub may connect to every member. */
  isNetworkOpen: boolean
  isLoadBalancerCurrent: boolean
  isEngineCurrent: boolean
  /** The hub was restored from a backup, so the other fields describe it as empty. */
  isHubRestored?: boolean
  /** `accessError` says why the hub's token does not work. */
  registered: readonly { name: string; isDrained: boolean; accessError: string | undefined }[]
  /** The digest of each application on the hub. */
  apps: ReadonlyMap<string, string | undefined>
  /** For each application, how the members differ from the hub's placement. */
  drifted?: ReadonlyMap<string, string>
}

/** The engine's object names combine two such names, and must fit in a label. */
export const nameError = (name: string): string | undefined => labelError(name, 24)

export function fleetProblems({ name, hub, members, drained, apps }: DeclaredFleet): Problem[] {
  const names = [name, ...members, ...apps.map((app) => app.name)].flatMap((one) => {
    const problem = nameError(one)
    return problem ? error('name', `${JSON.stringify(one)} ${problem}`, 'Choose another name.') : []
  })
  const found: (Problem | false)[] = [
    members.length === 0 && error('members', 'the fleet has no members', 'Specify them with --members.'),
    members.includes(hub) &&
      error(
        'members',
        `${hub} is the hub, so its applications could not fail over if it went down`,
        'Remove it from the members.',
      ),
    new Set(members).size < members.length &&
      error('members', 'a member is listed twice', 'List each member once.'),
    members.length > 0 &&
      members.every((one) => drained.includes(one)) &&
      error('members', 'every member would be drained', 'Undrain one first with `holdfast fleet undrain`.'),
    ...apps.map(
      ({ name: app, clusters = 1 }) =>
        (clusters < 1 || clusters > members.length) &&
        error(
          `app ${app}`,
          `it cannot run on ${clusters} of ${members.length} members`,
          'Change --clusters, or add members.',
        ),
    ),
  ]
  return [...names, ...found.filter((one) => one !== false)]
}

export function planFleet(
  fleet: DeclaredFleet,
  observed: ObservedFleet,
): { steps: FleetStep[]; problems: Problem[] } {
  const { hub, members, drained } = fleet
  const steps: FleetStep[] = []
  const add = (action: FleetStep['action'], name: string, reason: string): number =>
    steps.push({ action, name, reason })
  if (observed.silent.has(hub)) {
    const remedy = `Repair it, or specify another cluster with \`holdfast fleet update ${fleet.name} --hub NAME\`.`
    return { steps, problems: [error('hub', `${hub} is unreachable: ${observed.silent.get(hub)}`, remedy)] }
  }
  if (!observed.isNetworkOpen) add('open-network', hub, 'let it connect to the members')
  if (observed.isHubRestored) add('reset-hub', hub, 'discard the fleet state from its backup')
  if (!observed.isEngineCurrent) add('prepare-hub', hub, 'load the engine and its CRDs')
  const known = members.filter((name) => {
    const registered = observed.registered.find((one) => one.name === name)
    const why = registered ? registered.accessError : 'grant the hub cluster-admin'
    const isRegistering = why !== undefined && !observed.silent.has(name)
    if (isRegistering) add('register-member', name, why)
    if (registered && registered.isDrained !== drained.includes(name))
      if (registered.isDrained) add('undrain-member', name, 'let it run applications again')
      else add('drain-member', name, 'reschedule its applications to other members')
    return registered || isRegistering
  })
  for (const app of fleet.apps) {
    const pins = activePins(app, drained)
    const some = pins
      ? `${andList(pins)}, pinned to its data`
      : `${app.clusters} of ${members.length} members`
    const copies = app.clusters === undefined ? 'every member' : some
    if (observed.apps.get(app.name) !== appOnHub(fleet, app, known).digest)
      add('apply-app', app.name, `${app.objects.length} objects, on ${copies}`)
    else if (observed.drifted?.has(app.name))
      add('apply-app', app.name, `reapply, because ${observed.drifted.get(app.name)}`)
  }
  for (const { name } of observed.registered)
    if (!members.includes(name)) add('remove-member', name, 'unregister it; its PVCs are kept')
  // The engine starts late, so that a new hub has already adopted the running instances.
  if (!observed.isEngineCurrent) add('start-engine', hub, 'run the engine and the loop')
  if (!observed.isLoadBalancerCurrent) add('set-front-door', fleet.name, 'route each address to every member')
  const problems = members
    .filter((name) => observed.silent.has(name))
    .map((name) =>
      warning(
        `member ${name}`,
        `it is unreachable: ${observed.silent.get(name)}`,
        `Once it is back online, run \`holdfast fleet update ${fleet.name} --yes\`.`,
      ),
    )
  for (const name of [...observed.apps.keys()].filter((one) => !fleet.apps.some((app) => app.name === one))) {
    const remedy =
      'The state store may be older than the hub. Reapply the application, then delete it if you do not want it.'
    problems.push(warning(`app ${name}`, 'the hub has it, but it is not declared', remedy))
  }
  return { steps, problems }
}

/**
 * Only a member itself knows its address for a Service. If it is down when that address is needed, the hub could later
 * move the application there, out of the load balancer's reach. A drained member gets its address when it is undrained.
 */
export function unroutableProblems(
  wanted: DeclaredFleet,
  former: DeclaredFleet,
  { silent, registered }: Pick<ObservedFleet, 'silent' | 'registered'>,
): Problem[] {
  const routesTo = ({ apps, drained }: DeclaredFleet, member: string): string[] =>
    (drained.includes(member) ? [] : apps).flatMap(({ exposed }) =>
      exposed.map(({ namespace, service, port }) => `${namespace}/${service}:${port}`),
    )
  const down = wanted.members.filter((one) => silent.has(one) && registered.some(({ name }) => name === one))
  return down.flatMap((member) => {
    const added = routesTo(wanted, member).filter((one) => !routesTo(former, member).includes(one))
    if (added.length === 0) return []
    const remedy = former.drained.includes(member)
      ? 'Undrain it once it is back online.'
      : `Wait until it is back online, or run \`holdfast fleet drain ${wanted.name} ${member}\` first.`
    const message = `it is unreachable, so the load balancer cannot route ${andList(added)} to it`
    return error(`member ${member}`, message, remedy)
  })
}
