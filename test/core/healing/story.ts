import { durationMs } from '../../../src/spec/repair.ts'
import { tick, tickMs } from './agent.ts'
import { votersOf } from './etcd-model.ts'
import { type Host, newAgent, newWorld, recover, runEtcds, serves, type World } from './world.ts'

/** Plays stories of masters and spares. testdata/swaps.txt describes their lines. */

export const inWords = (ms: number): string =>
  `${ms >= 60_000 ? `${Math.floor(ms / 60_000)}m` : ''}${ms % 60_000 || ms === 0 ? `${(ms % 60_000) / 1000}s` : ''}`

type Change = (host: Host, rest: string, world: World) => unknown

const sets =
  (fields: Partial<Host>): Change =>
  (host) =>
    Object.assign(host, fields)

const sleeps =
  (isAfterRecord: boolean): Change =>
  ({ agent }, time) =>
    agent && Object.assign(agent, { nextSleep: { ms: durationMs(time), isAfterRecord } })

const changes: Record<string, Change> = {
  dies: sets({ power: 'off', agent: undefined, pause: undefined }),
  freezes: (host) => host.power === 'on' && Object.assign(host, { power: 'frozen' }),
  returns: (host, _, { nowMs }) =>
    Object.assign(host, host.power === 'off' && { bootedMs: nowMs, agent: newAgent() }, { power: 'on' }),
  'is-cut-off': sets({ side: 1 }),
  'cannot-reach': (host, others) => Object.assign(host, { unreached: others.split(',') }),
  'is-connected': sets({ side: 0, unreached: [] }),
  'etcd-hangs': (host) => Object.assign(host, { isHanging: host.manifests !== 'none' }),
  'etcd-works': sets({ isHanging: false }),
  'loses-data': sets({ data: undefined }),
  unmounts: sets({ isMounted: false }),
  mounts: sets({ isMounted: true }),
  'agent-dies': sets({ agent: undefined }),
  'agent-starts': (host) => host.power !== 'off' && Object.assign(host, { agent: newAgent() }),
  'sleeps-before-record': sleeps(false),
  'sleeps-after-record': sleeps(true),
  locks: sets({ pause: 'an operator is changing the cluster' }),
  unlocks: sets({ pause: undefined }),
  'is-drilled': sets({ isDrilled: true }),
  'cannot-join': sets({ cannotJoin: true }),
  'is-edited': (host) => Object.assign(host, { fingerprint: host.name }),
  lacks: (host, what) => Object.assign(host, { lacks: `it lacks ${what}` }),
  'has-everything': sets({ lacks: undefined }),
  version: (host, version) => Object.assign(host, { version }),
  recovers: (host, _, world) => recover(world, host),
  leads(host) {
    const etcd = serves(host) ? host.data?.etcd : undefined
    if (!etcd) return
    etcd.leader = etcd.members.find((member) => member.host === host.name)
    etcd.term += 1
  },
}

/** @returns what happened meanwhile */
function pass(world: World, ms: number): string[] {
  const said: string[] = []
  for (let passedMs = 0; passedMs < ms; passedMs += tickMs) {
    tick(world)
    said.push(...world.events.splice(0).map((event) => `after ${inWords(passedMs)}: ${event}`))
    world.nowMs += tickMs
  }
  return said
}

export const notesOf = ({ hosts }: World): string[] =>
  hosts
    .flatMap(({ power, agent }) => (power === 'on' && agent && !agent.asleep ? agent.notes : []))
    .map(({ host, text, inMs }) => `${host}: ${text}${inMs ? ` in ${inWords(inMs)}` : ''}`)

/** @returns the answers to this line */
export function follow(world: World, line: string): string[] {
  const [first = '', second = '', ...words] = line.split(' ')
  if (first === 'pass') return [...pass(world, durationMs(second)), ...notesOf(world)]
  if (first === 'voters')
    return world.etcds.flatMap((etcd) => {
      const names = votersOf(etcd).map(({ host }) => host)
      return etcd.leader ? `${names.sort().join(',')} vote in generation ${etcd.generation}` : []
    })
  const named = world.hosts.filter(({ name }) => first.split(',').includes(name))
  const change = changes[second]
  if (named.length === 0 || !change) throw new Error(`unknown line: ${line}`)
  for (const host of named) change(host, words.join(' '), world)
  runEtcds(world)
  return []
}

/** A cluster that has worked for a while. @param line `masters a,b,c spares d after 1m` */
export function begin(line: string): World {
  const after = (word: string): string | undefined => new RegExp(`${word} (\\S+)`).exec(line)?.[1]
  const world = newWorld(after('masters')?.split(',') ?? [], after('spares')?.split(',') ?? [])
  world.afterMs = durationMs(after('after') ?? '5m')
  world.bootMs = 2 * world.afterMs
  pass(world, 3 * tickMs)
  return world
}

/** Returns the lines of a story with the answers that the decisions give. */
export function play([first = '', ...lines]: readonly string[]): string[] {
  const world = begin(first)
  const answered = lines
    .filter((line) => !line.startsWith('->'))
    .flatMap((line) => [line, ...follow(world, line).map((answer) => `-> ${answer}`)])
  return [first, ...answered]
}
