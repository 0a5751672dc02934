import { isDeepStrictEqual } from 'node:util'
import { healer } from '../../../../src/control-plane/kubeadm/agent/healing/healing.ts'
import type { HealingHost } from '../../../../src/control-plane/kubeadm/agent/healing/healing-host.ts'
import type { PoolEtcd, Probe } from '../../../../src/control-plane/kubeadm/agent/healing/pool.ts'
import type { OwnStep } from '../../../../src/core/healing/own.ts'
import { powerControl } from './power.ts'
import {
  addMember,
  moveLeader,
  ownMember,
  promoteMember,
  put,
  refuseIfFull,
  removeMember,
  runRaft,
  serves,
} from './raft.ts'
import { checkAddition, checkOwnStep, checkPromotion, checkRemoval, checkReport } from './rules.ts'
import { dials, type Entry, type Host, hostNamed, runs, type World } from './world.ts'

/* Runs the agent's own loop on a simulated host. Nothing here decides anything. */

/** A refusal of etcd, or a request that got no answer. */
class RequestError extends Error {}

const addressOf = ({ name }: Pick<Host, 'name'>): string => `host-${name}`

/** Starts the agents that should run, and gives each one turn. */
export async function runAgents(world: World): Promise<void> {
  const due = world.timers.filter(({ atMs, host }) => atMs <= world.nowMs && runs(world, host))
  world.timers = world.timers.filter((timer) => !due.includes(timer))
  for (const { run } of due) run()
  for (const host of world.layout.isReversed ? world.pool.toReversed() : world.pool) {
    // Without its certificates, an agent reaches no etcd.
    if (!runs(world, host) || !host.hasAgent || !host.keys) continue
    host.agent ??= startAgent(world, host)
    host.agent.tick()
    await new Promise(setImmediate)
  }
}

function startAgent(world: World, self: Host): Host['agent'] {
  const { masters, afterMs } = world.layout
  const pool = world.pool.map((host) => ({ name: host.name, address: addressOf(host) }))
  const options = {
    self: self.name,
    pool,
    masters: masters.length,
    isEnabled: true,
    afterMs,
    bootMs: 2 * afterMs,
  }
  const waiting = {}
  const own = healer(options, simulatedHost(world, self, waiting))
  const power = world.layout.hasPower ? powerControl(world, self, pool, own) : undefined
  let isTicking = false
  const round = async (): Promise<void> => {
    isTicking = true
    try {
      await own.tick()
      await power?.round()
    } catch (error) {
      if (!(error instanceof RequestError || /read-only|no quorum/.test(error.message)))
        world.harm.add(`throws ${error.stack}`)
    }
    isTicking = false
  }
  return {
    waiting,
    tick: () => void (isTicking || round()),
    notes: () => [...own.notes(), ...(power?.notes() ?? [])],
    isStray: own.isStray,
    isStalled: false,
  }
}

async function stall(world: World, host: Host, isAfterRecord: boolean): Promise<boolean> {
  const { stall: next, agent } = host
  if (next?.isAfterRecord !== isAfterRecord) return false
  host.stall = undefined
  agent.isStalled = true
  await new Promise<void>((run) => world.timers.push({ atMs: world.nowMs + next.ms, host, run }))
  agent.isStalled = false
  return true
}

const lists = new WeakMap<Entry['members'], Probe['members']>()

function listOf({ members }: Entry): Probe['members'] {
  if (!lists.has(members))
    lists.set(
      members,
      members.map(({ id, host, isLearner, isStarted }) => ({
        ...{ id, isLearner, name: isStarted ? host : '', clientUrls: [] },
        peerUrls: [`https://${addressOf({ name: host })}:2380`],
      })),
    )
  return lists.get(members)
}

const answers = (world: World, from: Host, to: Host): boolean =>
  to.isUp && to.isReady && ownMember(to) !== undefined && dials(world, from, to, 2379)

function clientOf(world: World, self: Host, via: Host): PoolEtcd {
  function entry(): Entry {
    if (!answers(world, self, via) || !serves(via)) throw new RequestError('request timed out')
    return via.data.entry
  }
  async function change(
    what: string,
    host: () => string | undefined,
    request: (isLate: boolean) => string | undefined,
  ) {
    const name = host()
    const isLate = await stall(world, self, true)
    entry()
    const refusal = request(isLate)
    if (!refusal || isLate)
      world.events.push(`${self.name} ${what} ${name}${refusal ? ', but etcd refuses' : ''}`)
    if (refusal) throw new RequestError(refusal)
  }
  const hostOf = (id: string) => () => via.data?.entry?.members.find((one) => one.id === id)?.host
  return {
    range: async () => ({ items: [...entry().keys.values()] }),
    async put(key, value) {
      entry()
      refuseIfFull(world)
      checkReport(world, via)
      put(world, via, key, value)
    },
    async putIfRevision(key, value, modRevision) {
      await stall(world, self, false)
      refuseIfFull(world)
      if ((entry().keys.get(key)?.modRevision ?? 0) !== modRevision) return false
      put(world, via, key, value)
      return true
    },
    memberAdd({ peerUrls: [url] }) {
      const name = /host-(\w+)/.exec(url)[1]
      return change(
        'adds',
        () => name,
        (isLate) => {
          if (!isLate) checkAddition(world, via)
          return addMember(world, via, name, true)
        },
      )
    },
    memberPromote: (id) =>
      change('promotes', hostOf(id), (isLate) => {
        if (!isLate) checkPromotion(world, hostNamed(world, hostOf(id)()))
        return promoteMember(world, via, id)
      }),
    memberRemove: (id) =>
      change('removes', hostOf(id), (isLate) => {
        checkRemoval(world, via, id, isLate)
        return removeMember(world, via, id)
      }),
    moveLeader: (id) =>
      change('transfers leadership to', hostOf(id), () =>
        moveLeader(
          world,
          world.pool.find(({ data }) => data?.id === id),
        ),
      ),
  } as PoolEtcd
}

function probe(world: World, self: Host, host: Host, client: PoolEtcd): Probe {
  const { name, data, leader } = host
  const found = { name, address: addressOf(host), client, status: undefined, members: undefined }
  if (!answers(world, self, host)) return found
  found.status = {
    ...{ clusterId: data.cluster.id, memberId: data.id, leaderId: leader?.data.id, raftTerm: data.term },
    ...{
      revision: data.entry.revision,
      raftIndex: data.entry.index,
      dbSizeBytes: 1,
      version: world.layout.isOldEtcd ? '3.6.10' : '3.6.11',
    },
  }
  found.members = serves(host) ? listOf(data.entry) : undefined
  return found
}

/** The kernel accepts connections for an etcd that hangs. */
const holdsPorts = (host: Host): boolean => host.isUp || (host.isHanging && host.manifests !== 'none')

function simulatedHost(world: World, self: Host, waiting: Host['agent']['waiting']): HealingHost {
  const clients = world.pool.map((via) => clientOf(world, self, via))
  const write = (): void => {
    if (self.isReadOnly) throw new Error('read-only file system')
  }
  return {
    nowMs: () => world.nowMs,
    uptimeMs: () => world.nowMs - self.bootedMs,
    isDrilled: async () => self.isDrilled,
    pause: async () => self.pause,
    catchUp: async () => self.isBehind ?? false,
    probe: async () => world.pool.map((host, at) => probe(world, self, host, clients[at])),
    async testLink(address) {
      const to = world.pool.find((host) => addressOf(host) === address)
      if (!runs(world, to)) return 'silent'
      // Half of all firewalls reject, and half drop.
      if (!dials(world, self, to, 2379) || !dials(world, self, to, 2380))
        return to.at % 2 ? 'refused' : 'silent'
      return to.isListening || holdsPorts(to) ? 'open' : 'refused'
    },
    testDisk: async () => write(),
    async listen(isOn) {
      if (isOn && holdsPorts(self)) throw new Error('address already in use')
      self.isListening = isOn
    },
    describe: async ({ state }) => describe(self, state === 'silent'),
    readLogOwner: async () =>
      self.isMounted && self.data ? { clusterId: self.data.cluster.id, memberId: self.data.id } : undefined,
    readMemory: async () => self.memory,
    async remember(memory, knowsDisk) {
      if (isDeepStrictEqual(memory, self.memory)) return
      write()
      if (knowsDisk || self.memory) self.memory = memory
    },
    async takeStep(step) {
      const { manifests, data, work } = self
      // The task refuses if an operator has changed the host meanwhile.
      const isLate = await stall(world, self, true)
      if (isLate && (self.pause || self.manifests !== manifests || self.data !== data || self.work !== work))
        throw new Error('an operator has changed this host meanwhile')
      if (self.failsSteps === 'before') throw new Error('systemd-run failed')
      write()
      checkOwnStep(world, self, step)
      takeStep(world, self, step)
      if (self.failsSteps === 'after') throw new Error('the task timed out')
    },
    permits: async (_, reason) => reason !== undefined && !world.layout.isDryRun,
    disconnect: async () => {},
    async demote() {
      if (self.hasLostApi) throw new Error('the API is down')
    },
    recordEvent: (reason, _, host) =>
      void (reason === 'EtcdNeedsOperator' && world.events.push(`${self.name} warns about ${host}`)),
    reportWaiting: (part, reason) => void Object.assign(waiting, { [part]: reason }),
  }
}

function describe(host: Host, isSilent: boolean): Awaited<ReturnType<HealingHost['describe']>> {
  const { manifests, hasSpareManifests, isMounted, keys, zone, pause } = host
  const isStandingBy = manifests === 'none' && hasSpareManifests
  const mayHaveLost = isSilent && isMounted && host.memory && (manifests === 'all' || manifests === 'etcd')
  return {
    hasManifests: manifests !== 'none',
    hasSpareManifests,
    hasEveryManifest: manifests === 'all' || hasSpareManifests,
    isMounted,
    isStandingBy,
    unfit: isMounted ? (isStandingBy ? host.lacks : undefined) : 'its disk is not mounted',
    lostData: mayHaveLost
      ? host.data
        ? host.panics
          ? 'it is damaged'
          : undefined
        : 'the log is missing'
      : undefined,
    fingerprint: `${host.files} ${keys} ${host.version}`,
    keys,
    kubernetesVersion: host.version,
    zone,
    pause,
    doubt: host.work === 'forced' ? `etcd on ${host.name} has the flag --force-new-cluster` : undefined,
  }
}

function takeStep(world: World, host: Host, step: OwnStep): void {
  const hasSpareManifests = host.hasSpareManifests || host.manifests === 'all'
  const [change, words] = {
    'stand-by': [{ manifests: 'none', hasSpareManifests, isHanging: false, data: undefined }, 'stands by'],
    'join-etcd': [{ manifests: 'etcd', data: undefined }, 'starts etcd'],
    'start-control-plane': [{ manifests: 'all', hasSpareManifests: false }, 'starts its control plane'],
  }[step]
  Object.assign(host, change)
  if (step !== 'start-control-plane' && host.work === 'restored')
    Object.assign(host, { work: undefined, kept: undefined })
  world.events.push(`${host.name} ${words}`)
  runRaft(world)
}
