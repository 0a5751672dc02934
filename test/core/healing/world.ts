import type { HealingNote } from '../../../src/core/healing/leadership.ts'
import type { Clocks } from '../../../src/core/repair/clocks.ts'
import { type Data, type Etcd, hasQuorum, newEtcd, runRaft } from './etcd-model.ts'

/** A master or a spare. */
export interface Host {
  name: string
  power: 'on' | 'off' | 'frozen'
  bootedMs: number
  /** Of a partition: 0 or 1. */
  side: number
  /** What kubelet runs. */
  manifests: 'none' | 'etcd' | 'all'
  hasSpareManifests: boolean
  data?: Data | undefined
  isMounted: boolean
  /** Its etcd hangs until it gets new data. */
  isHanging: boolean
  /** The hosts whose etcd its agent cannot reach, although members can. */
  unreached: readonly string[]
  /** A new member never starts there, and its agent does not know. */
  cannotJoin: boolean
  lacks?: string | undefined
  pause?: string | undefined
  isDrilled?: boolean
  version: string
  fingerprint: string
  /** The latest generation that it has seen. */
  generation: number
  agent?: Agent | undefined
}

/** What an agent forgets when it ends. */
export interface Agent {
  leading?: { clocks: Clocks; atMs: number; term: string }
  notes: HealingNote[]
  /** It will sleep between its next decision and the step. */
  nextSleep?: { ms: number; isAfterRecord: boolean } | undefined
  asleep?: { untilMs: number; action(): void } | undefined
}

export interface World {
  nowMs: number
  hosts: Host[]
  /** The latest generation comes first. */
  etcds: [Etcd, ...Etcd[]]
  masters: number
  afterMs: number
  bootMs: number
  needsAllVoters: boolean
  /** An operator recovered the cluster although a quorum of the old one could return. */
  hasRival: boolean
  /** What has happened since the story last asked. */
  events: string[]
}

export const newAgent = (): Agent => ({ notes: [] })

export function newWorld(masters: readonly string[], spares: readonly string[]): World {
  const etcd = newEtcd(1, masters, 0)
  const hosts = [...masters, ...spares].map((name): Host => {
    const member = etcd.members.find(({ host }) => host === name)
    return {
      name,
      power: 'on',
      bootedMs: Number.NEGATIVE_INFINITY,
      side: 0,
      manifests: member ? 'all' : 'none',
      hasSpareManifests: !member,
      data: member && { etcd, id: member.id, writes: 0 },
      isMounted: true,
      isHanging: false,
      unreached: [],
      cannotJoin: false,
      version: '1.37.3',
      fingerprint: 'common',
      generation: 1,
      agent: newAgent(),
    }
  })
  return {
    nowMs: 0,
    hosts,
    etcds: [etcd],
    masters: masters.length,
    afterMs: 5 * 60_000,
    bootMs: 10 * 60_000,
    needsAllVoters: true,
    hasRival: false,
    events: [],
  }
}

/** The data of this host's etcd, if that runs. */
export const runningOn = (host: Host): Data | undefined =>
  host.power === 'on' && host.manifests !== 'none' && host.isMounted && !host.isHanging
    ? host.data
    : undefined

/** Its etcd votes, and answers with a quorum. */
export function serves(host: Host): boolean {
  const data = runningOn(host)
  return !!data?.etcd.connected.some(({ id, isLearner }) => id === data.id && !isLearner)
}

export function runEtcds(world: World): void {
  for (const etcd of world.etcds)
    runRaft(etcd, (name) => {
      const host = world.hosts.find((one) => one.name === name)
      const data = host && runningOn(host)
      return data && { data, side: host.side }
    })
  if (!world.hasRival && world.etcds.filter(({ leader }) => leader).length > 1)
    throw new Error('two clusters serve')
}

/** `holdfast recover`, by an operator who reaches this host and declares the silent ones gone. */
export function recover(world: World, { side }: Host): void {
  const [old] = world.etcds
  const survivors = world.hosts.filter(
    (host) => host.power === 'on' && host.side === side && host.manifests !== 'none' && host.isMounted,
  )
  const copies = survivors.flatMap(({ data }) => (data?.etcd === old ? data.writes : []))
  if (old.leader || copies.length === 0) return
  const names = survivors.map(({ name }) => name)
  const etcd = newEtcd(old.generation + 1, names, Math.max(...copies))
  for (const [at, host] of survivors.entries()) {
    host.data = { etcd, id: etcd.members[at]?.id ?? '', writes: etcd.acknowledged }
    host.isHanging = false
    host.generation = etcd.generation
    // A step that was decided before the recovery must not be taken after it.
    host.agent &&= newAgent()
  }
  const left = old.members.filter(({ host }) => !names.includes(host))
  world.hasRival ||= hasQuorum(old, left)
  world.etcds.unshift(etcd)
}
