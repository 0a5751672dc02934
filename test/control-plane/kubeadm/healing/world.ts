/* Hosts and their network in simulated time. raft.ts runs etcd on them, and agents.ts runs Holdfast's own agents. */

export const tickMs = 5_000
const bootsInMs = 30_000

export interface Member {
  id: string
  host: string
  isLearner: boolean
  isStarted: boolean
  addedMs?: number
}

/** One entry of raft's log, with the state that it leads to. */
export interface Entry {
  parent?: Entry
  index: number
  term: number
  members: readonly Member[]
  removed: readonly string[]
  keys: ReadonlyMap<string, { key: string; value: string; modRevision: number }>
  revision: number
}

/** Two clusters may have the same ID, so they are compared as objects. */
export interface Cluster {
  id: string
  origin: 'holdfast' | 'hand'
}

/** What a member has on its disk. A new one has no entry until it has got a snapshot. */
export interface Data {
  cluster: Cluster
  id: string
  term: number
  entry?: Entry
  learnedMs: number
}

/** What a VM's snapshot holds. */
export interface Disk {
  /** `etcd` is a spare that is joining; with `no-etcd`, an administrator has moved that manifest away. */
  manifests: 'none' | 'etcd' | 'no-etcd' | 'all'
  hasSpareManifests: boolean
  data?: Data
  memory?: { generation: number; clusterId?: string; formerId?: string; voters?: string[]; isSpare?: boolean }
  /** Undefined after `kubeadm reset`. */
  keys?: string
  version: string
  files: string
}

export interface Host extends Disk {
  name: string
  at: number
  isWorker: boolean
  zone?: string
  isDead: boolean
  isFrozen: boolean
  /** By Holdfast. */
  isOff: boolean
  switchedOffMs: number
  bootedMs: number
  isHanging: boolean
  isMounted: boolean
  isReadOnly: boolean
  /** A new member never starts there, and no test finds out why. */
  cannotJoin: boolean
  lacks?: string
  pause?: string
  isDrilled: boolean
  /** It cannot fetch the newest spec. */
  isBehind?: boolean
  hasLostApi?: boolean
  failsSteps?: 'before' | 'after'
  hasAgent: boolean
  agent?: {
    /** Why each of its parts waits. */
    waiting: Record<string, string | undefined>
    tick(): void
    notes(): readonly { host: string; text: string; inMs?: number }[]
    isStalled: boolean
  }
  /** Its agent will stall during its next step. */
  stall?: { ms: number; isAfterRecord: boolean }
  isListening: boolean
  snapshot?: Disk
  /** What an administrator is in the middle of. */
  work?: 'removed' | 'adding' | 'reset' | 'joining' | 'restored' | 'forced'
  workSinceMs: number
  /** The disk from before an administrator's restore. */
  kept?: Disk
  /** Its declared controller belongs to a machine that is always off. */
  isControllerStale: boolean
  node: { heardMs: number; unheardMs: number; bootedMs: number; taints: object[]; taintedMs: number }
  /** The results of raft's last round. A leader knows how far each member's log has come. */
  isUp: boolean
  /** It has had a leader since it started. Until then, etcd answers no client. */
  isReady: boolean
  panics: boolean
  leader?: Host
  match?: Map<string, number>
  followers: Host[]
}

export interface Layout {
  masters: string[]
  spares: string[]
  workers: string[]
  /** The zone of each master and spare, one letter each. */
  zones?: string
  hasPower: boolean
  /** Before 3.6.11, etcd accepts no learner while any voter is silent. */
  isOldEtcd: boolean
  /** The agents take their turns from the last host to the first, so the first leader decides after the others' reports. */
  isReversed: boolean
  afterMs: number
}

export type Port = 2379 | 2380

/** Keeps `from` from opening connections to `to`, until its owner is connected again. */
interface Block {
  owner: Host
  from: Host
  to: Host
  port?: Port
}

export interface World {
  layout: Layout
  nowMs: number
  hosts: Host[]
  pool: Host[]
  blocks: Block[]
  /** For each port, whether the host at `16 * from + to` is blocked. */
  blocked: Record<Port, Set<number>>
  /** The cluster that users rely on, and the last write that it has acknowledged. */
  cluster: Cluster
  acknowledged: Entry
  leader?: Host
  keys: string
  ids: number
  timers: { atMs: number; host: Host; run(): void }[]
  /** What has happened since a story last asked. */
  events: string[]
  /** The promises that were broken. */
  harm: Set<string>
}

export const usualVersion = '1.37.3'

export function newWorld(layout: Layout): World {
  const { masters, spares, workers, zones } = layout
  const hosts = [...masters, ...spares, ...workers].map(
    (name, at): Host => ({
      ...{ name, at, isWorker: workers.includes(name), zone: zones?.[at] },
      ...{ manifests: masters.includes(name) ? 'all' : 'none', hasSpareManifests: spares.includes(name) },
      ...{ data: undefined, memory: undefined, keys: 'first', version: usualVersion, files: 'common' },
      ...{ isDead: false, isFrozen: false, isOff: false, switchedOffMs: -Infinity, bootedMs: -1e9 },
      ...{ isHanging: false, isMounted: true, isReadOnly: false, cannotJoin: false, lacks: undefined },
      ...{ pause: undefined, isDrilled: false, hasAgent: true, agent: undefined, stall: undefined },
      ...{ isListening: false, snapshot: undefined, work: undefined, workSinceMs: 0, kept: undefined },
      ...{ isControllerStale: false, isUp: false, panics: false, leader: undefined, match: undefined },
      isReady: false,
      followers: [],
      node: { heardMs: 0, unheardMs: 0, bootedMs: -1e9, taints: [], taintedMs: 0 },
    }),
  )
  const world = {
    ...{ layout, nowMs: 0, hosts, pool: hosts.filter(({ isWorker }) => !isWorker), keys: 'first', ids: 0 },
    ...{ blocks: [], blocked: { 2379: new Set(), 2380: new Set() }, timers: [], events: [], harm: new Set() },
  } as World
  const empty = { keys: new Map(), revision: 1 }
  useCluster(world, found(world, hosts.slice(0, masters.length), empty, 'holdfast'))
  // It has run for a day.
  world.acknowledged.index = 100_000
  return world
}

export const newId = (world: World): string => String(++world.ids)

/** Gives these hosts the data of a new cluster, as `etcdutl snapshot restore` does. */
export function found(
  world: World,
  hosts: readonly Host[],
  { keys, revision }: Pick<Entry, 'keys' | 'revision'>,
  origin: Cluster['origin'],
  id = newId(world),
): Data {
  const cluster = { id, origin }
  const members = hosts.map(({ name }) => ({
    id: newId(world),
    host: name,
    isLearner: false,
    isStarted: true,
  }))
  const entry = { index: 1, term: 1, members, removed: [], keys, revision }
  for (const [at, host] of hosts.entries()) {
    host.data = { cluster, id: members[at].id, term: 1, entry, learnedMs: 0 }
    Object.assign(host, { match: undefined, isReady: false, isListening: false })
  }
  return hosts[0].data
}

export const useCluster = (world: World, { cluster, entry }: Data): World =>
  Object.assign(world, { cluster, acknowledged: entry })

export const hostNamed = (world: World, name: string): Host => {
  const host = world.hosts.find((one) => one.name === name)
  if (!host) throw new Error(`there is no host ${name}`)
  return host
}

export const runs = (world: World, host: Host): boolean =>
  !host.isDead && !host.isOff && !host.isFrozen && world.nowMs - host.bootedMs >= bootsInMs

export function endAgent(world: World, host: Host): void {
  Object.assign(host, { agent: undefined, isListening: false })
  world.timers = world.timers.filter((timer) => timer.host !== host)
}

export function boot(world: World, host: Host): void {
  Object.assign(host, {
    bootedMs: world.nowMs,
    isDead: false,
    isOff: false,
    isFrozen: false,
    isReady: false,
    match: undefined,
  })
  endAgent(world, host)
}

export const diskOf = ({ manifests, hasSpareManifests, data, memory, keys, version, files }: Disk): Disk => ({
  ...{ manifests, hasSpareManifests, memory, keys, version, files },
  data: data && { ...data },
})

export function setBlocks(world: World, blocks: Block[]): void {
  const on = (port: Port) =>
    new Set(blocks.flatMap((one) => ((one.port ?? port) === port ? 16 * one.from.at + one.to.at : [])))
  Object.assign(world, { blocks, blocked: { 2379: on(2379), 2380: on(2380) } })
}

export const dials = ({ blocked }: World, from: Host, to: Host, port: Port): boolean =>
  !blocked[port].has(16 * from.at + to.at)

/** A receiver opens raft's streams, and a sender its pipelines, so either direction carries messages. */
export const isLinked = (world: World, one: Host, other: Host): boolean =>
  dials(world, one, other, 2380) || dials(world, other, one, 2380)

export const isFullyLinked = (world: World, one: Host, other: Host): boolean =>
  ([2379, 2380] as const).every((port) => dials(world, one, other, port) && dials(world, other, one, port))

export const votersOf = ({ members }: Entry): Member[] => members.filter(({ isLearner }) => !isLearner)

export const memberOn = ({ acknowledged }: World, { name }: Host): Member | undefined =>
  acknowledged.members.find(({ host }) => host === name)

/** Its agent remembers no other cluster. */
export const followsCluster = (world: World, host: Host): boolean =>
  (host.memory?.clusterId ?? world.cluster.id) === world.cluster.id

export const votes = (world: World, host: Host): boolean => memberOn(world, host)?.isLearner === false
