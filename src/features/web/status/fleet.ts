import type { CheckResult } from '../../../control-plane/checks/check.ts'
import { andList } from '../../../spec/nearest.ts'
import { fleetProblems } from '../../fleet/plan.ts'
import { type DeclaredFleet, isForeign } from '../../fleet/records.ts'
import { servingOn } from '../../fleet/status.ts'
import type { FleetApp, FleetCluster, FleetMember, FleetStatus, Headline, Level, Offer } from './status.ts'

/** What the page says about a fleet. Pure. */

/** What `fleet validate` found. */
export interface Health {
  margin: number
  checks: readonly CheckResult[]
  hub: { name: string; fault?: string }
  members: readonly { name: string; state: 'up' | 'drained' | 'down'; reason: string }[]
  apps: readonly {
    name: string
    clusters: number | 'all'
    pinnedTo?: readonly string[]
    copies: readonly { member: string; serves: boolean; why: string }[]
    addresses: FleetApp['addresses']
    faults: readonly string[]
  }[]
}

type Described = Pick<FleetStatus, 'headline' | 'counts' | 'hub' | 'members' | 'apps' | 'failing'>

/** More names than these are counted instead. */
const maxNamed = 3

const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`
const named = (names: readonly string[], noun: string): string =>
  names.length > maxNamed ? counted(names.length, noun) : andList(names)

/**
 * @param health undefined before the first observation
 * @param clusters those that have a view of their own
 */
export function describeFleet(
  fleet: DeclaredFleet,
  health: Health | undefined,
  clusters: ReadonlySet<string>,
): Described {
  const unobserved = (name: string): FleetCluster => ({
    name,
    hasView: clusters.has(name) && !isForeign(fleet, name),
    level: 'unknown',
    state: 'looking…',
  })
  const apps = counted(fleet.apps.length, 'application')
  if (!health)
    return {
      headline: { level: 'unknown', text: 'Looking…' },
      counts: `${counted(fleet.members.length, 'member')} · ${apps}`,
      hub: unobserved(fleet.hub),
      members: fleet.members.map((name) => ({ ...unobserved(name), copies: [] })),
      apps: [],
      failing: [],
    }
  const { hub, members } = health
  const copies = Map.groupBy(
    health.apps.flatMap(({ name, copies }) => copies.map((copy) => ({ ...copy, app: name }))),
    ({ member }) => member,
  )
  return {
    headline: headlineOf(health),
    counts: `${members.filter(({ state }) => state === 'up').length} of ${counted(members.length, 'member')} up · ${apps}`,
    hub: {
      ...unobserved(hub.name),
      ...(hub.fault
        ? { level: 'critical', state: 'cannot move applications', note: hub.fault }
        : { level: 'good', state: 'moves applications if a member dies' }),
    },
    members: members.map(
      (member): FleetMember => ({
        ...unobserved(member.name),
        ...stateOf(member, fleet.drained.includes(member.name)),
        copies: (copies.get(member.name) ?? []).map(({ app, serves, why }) => ({ app, serves, why })),
        offer: offerFor(fleet, health, member.name),
      }),
    ),
    apps: health.apps.map(describeApp),
    failing: health.checks.filter(({ ok }) => !ok).map(({ title, reason }) => ({ title, reason })),
  }
}

function headlineOf({ margin, checks, hub, members, apps }: Health): Headline {
  const inState = (wanted: string): string[] =>
    members.filter(({ state }) => state === wanted).map(({ name }) => name)
  const are = (names: string[], noun: string, what: string): string | false =>
    names.length > 0 && `${named(names, noun)} ${names.length === 1 ? 'is' : 'are'} ${what}`
  const unserved = apps.filter((app) => servingOn(app).length === 0).map(({ name }) => name)
  const failing = checks.filter(({ ok }) => !ok).length
  const detail = [
    hub.fault && 'Nothing moves until the hub works again',
    are(inState('down'), 'member', 'down'),
    are(inState('drained'), 'member', 'drained'),
    failing > 0 && `${counted(failing, 'check')} ${failing === 1 ? 'fails' : 'fail'}`,
  ]
    .filter(Boolean)
    .join(' · ')
  const headline = (level: Level, text: string): Headline => ({ level, text, detail })
  if (inState('down').length === members.length && unserved.length === apps.length)
    return headline('critical', 'No member is up')
  // Pods may go on serving while their cluster's API is down.
  if (unserved.length > 0)
    return headline('critical', `No copy of ${named(unserved, 'application')} is known to serve`)
  if (margin === 0) return headline('warning', 'Cannot lose another cluster')
  return headline(failing > 0 ? 'warning' : 'good', `Can lose ${counted(margin, 'more cluster')}`)
}

function stateOf(
  { name, state, reason }: Health['members'][number],
  isDrained: boolean,
): Pick<FleetCluster, 'level' | 'state' | 'note'> {
  if (state !== 'down') return { level: state === 'up' ? 'good' : 'warning', state }
  // A member is also down if only the hub does not reach it.
  const silence = `${name} does not answer: `
  const isSilent = reason.startsWith(silence)
  return {
    level: 'critical',
    state: `${isSilent ? 'does not answer' : 'down'}${isDrained ? ', drained' : ''}`,
    note: isSilent ? reason.slice(silence.length) : reason,
  }
}

function describeApp(app: Health['apps'][number]): FleetApp {
  const serving = servingOn(app)
  return {
    name: app.name,
    level: serving.length === 0 ? 'critical' : app.faults.length > 0 ? 'warning' : 'good',
    state: serving.length === 0 ? 'No copy is known to serve' : `Serves on ${named(serving, 'member')}`,
    declared: `Declared for ${app.clusters === 'all' ? 'every member' : counted(app.clusters, 'member')}`,
    addresses: app.addresses,
  }
}

function offerFor(fleet: DeclaredFleet, { hub, members, apps }: Health, member: string): Offer {
  const isDrained = fleet.drained.includes(member)
  const drained = isDrained ? fleet.drained.filter((one) => one !== member) : [...fleet.drained, member]
  const refusal =
    fleetProblems({ ...fleet, drained }).find(({ severity }) => severity === 'error')?.message ??
    (hub.fault ? 'the hub does not work' : undefined)
  if (isDrained) return { action: { kind: 'undrain', member }, label: `Undrain ${member}`, refusal }
  const hasOther = members.some(({ name, state }) => name !== member && state === 'up')
  const pinned = apps
    .filter(
      ({ pinnedTo }) =>
        pinnedTo?.includes(member) &&
        fleet.members.some((one) => !drained.includes(one) && !pinnedTo.includes(one)),
    )
    .map(({ name }) => name)
  const ofData =
    pinned.length > 0
      ? `it has the data of ${named(pinned, 'application')}, which only \`holdfast fleet drain --leave-data-behind\` gives up`
      : undefined
  return {
    action: { kind: 'drain', member },
    label: `Drain ${member}`,
    warning:
      'Its applications move to other members, but their volumes do not. Nothing moves back by itself.',
    refusal: refusal ?? (hasOther ? ofData : 'no other member is up that could take its applications'),
  }
}
