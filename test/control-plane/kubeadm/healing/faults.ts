import {
  healingRecordFormat,
  recordKey,
  recoveryKey,
  recoveryRecordFormat,
} from '../../../../src/control-plane/kubeadm/host/healing-records.ts'
import { revisionsPerGeneration } from '../../../../src/core/quorum/records.ts'
import { durationMs } from '../../../../src/spec/repair.ts'
import {
  addMember,
  moveLeader,
  ownMember,
  promoteMember,
  removeMember,
  runRaft,
  serves,
  whyNotRemove,
} from './raft.ts'
import { pastOf } from './rules.ts'
import {
  boot,
  diskOf,
  endAgent,
  found,
  type Host,
  hostNamed,
  isLinked,
  memberOn,
  newId,
  type Port,
  runs,
  setBlocks,
  useCluster,
  usualVersion,
  votersOf,
  votes,
  type World,
} from './world.ts'

/* What can happen to hosts, in the words of the stories. testdata/README.md explains each. */

type Change = (world: World, host: Host, words: string[], group: Host[]) => unknown

const sets =
  (fields: Partial<Host>): Change =>
  (_, host) =>
    Object.assign(host, fields)

const sleeps =
  (isAfterRecord: boolean): Change =>
  (_, host, [time]) =>
    Object.assign(host, { stall: { ms: durationMs(time), isAfterRecord } })

function block(world: World, owner: Host, pairs: [Host, Host][], port?: string): void {
  const added = pairs
    .filter(([from, to]) => from !== to)
    .map(([from, to]) => ({ owner, from, to, port: (port && Number(port)) as Port }))
  setBlocks(world, [...world.blocks, ...added])
}

const named = (world: World, names: string): Host[] => names.split(',').map((name) => hostNamed(world, name))
const bothWays = (host: Host, others: Host[]) =>
  others.flatMap((other): [Host, Host][] => [
    [host, other],
    [other, host],
  ])

const failures: Record<string, Change> = {
  dies(world, host) {
    Object.assign(host, { isDead: true, pause: undefined })
    endAgent(world, host)
  },
  'fills-etcd': (world) => Object.assign(world, { isFull: true }),
  'empties-etcd': (world) => Object.assign(world, { isFull: false }),
  freezes: sets({ isFrozen: true }),
  returns: (world, host) => (host.isDead ? boot(world, host) : Object.assign(host, { isFrozen: false })),
  'is-cut-off': (world, host, _, group) =>
    block(
      world,
      host,
      bothWays(
        host,
        world.hosts.filter((other) => !group.includes(other)),
      ),
    ),
  'is-cut-from': (world, host, [others, port]) =>
    block(world, host, bothWays(host, named(world, others)), port),
  'cannot-reach': (world, host, [others, port]) =>
    block(
      world,
      host,
      named(world, others).map((to) => [host, to]),
      port,
    ),
  refuses: (world, host, [port]) =>
    block(
      world,
      host,
      world.pool.map((from) => [from, host]),
      port,
    ),
  'is-connected': (world, host) =>
    setBlocks(
      world,
      world.blocks.filter(({ owner }) => owner !== host),
    ),
  'etcd-hangs': (_, host) => Object.assign(host, { isHanging: host.manifests !== 'none' }),
  'etcd-works': sets({ isHanging: false }),
  'loses-data': (_, host) => host.work !== 'restored' && Object.assign(host, { data: undefined }),
  unmounts: sets({ isMounted: false }),
  mounts: sets({ isMounted: true }),
  'turns-read-only': sets({ isReadOnly: true }),
  'turns-writable': sets({ isReadOnly: false }),
  'agent-dies'(world, host) {
    host.hasAgent = false
    endAgent(world, host)
  },
  'agent-starts': sets({ hasAgent: true }),
  'sleeps-before-record': sleeps(false),
  'sleeps-after-record': sleeps(true),
  locks: sets({ pause: 'an operator is changing the cluster' }),
  unlocks: sets({ pause: undefined }),
  'misses-a-change': sets({ isBehind: true }),
  'catches-up': sets({ isBehind: false }),
  'loses-the-api': sets({ hasLostApi: true }),
  'finds-the-api': sets({ hasLostApi: false }),
  'fails-its-steps': sets({ failsSteps: 'before' }),
  'fails-after-its-steps': sets({ failsSteps: 'after' }),
  'is-drilled': sets({ isDrilled: true }),
  'cannot-join': sets({ cannotJoin: true }),
  'can-join': sets({ cannotJoin: false }),
  lacks: (_, host, words) => Object.assign(host, { lacks: `it lacks ${words.join(' ')}` }),
  'has-everything': sets({ lacks: undefined }),
  'is-edited': (_, host) => Object.assign(host, { files: host.name }),
  version: (_, host, [version]) => Object.assign(host, { version }),
  'has-other-keys': (_, host) => host.keys && Object.assign(host, { keys: host.name }),
  'is-updated': (world, host) =>
    Object.assign(host, { files: 'common', version: usualVersion, keys: host.keys && world.keys }),
  'is-snapshotted': (_, host) => Object.assign(host, { snapshot: host.work ? undefined : diskOf(host) }),
  'is-reverted'(world, host) {
    if (!host.snapshot || host.work || host.isDead) return
    if (votes(world, host) && host.snapshot.data?.id === memberOn(world, host).id)
      pastOf(world).hasRevertedVoter = true
    Object.assign(host, host.snapshot, { snapshot: undefined })
    boot(world, host)
  },
  'is-cloned'(world, host) {
    if (!runs(world, host)) return
    host.isControllerStale = true
    boot(world, host)
  },
  'gets-controller': sets({ isControllerStale: false }),
  leads: (world, host) => moveLeader(world, host),
}

/** The second half of an administrator's work. It happens in each world as far as it can. */
const endings: Record<string, Change> = {
  'is-added': (_, host) => host.work === 'removed' && Object.assign(host, { work: 'adding' }),
  'is-joined': (world, host) =>
    host.work === 'reset' && Object.assign(host, { work: 'joining', workSinceMs: world.nowMs }),
  'ends-restore'(_, host) {
    if (host.work !== 'restored') return
    const { data, manifests } = host.kept
    const isUntouched = host.data?.cluster.origin === 'hand'
    Object.assign(
      host,
      { work: undefined, kept: undefined, match: undefined },
      isUntouched && { data, manifests, isReady: false },
    )
  },
  'removes-flag': (_, host) => host.work === 'forced' && Object.assign(host, { work: undefined }),
  'returns-manifest': (_, host) => host.manifests === 'no-etcd' && Object.assign(host, { manifests: 'all' }),
}

const begin = (world: World, host: Host, work: Host['work']): Host =>
  Object.assign(host, { work, workSinceMs: world.nowMs })

/** If a failover has already recorded this removal, it goes on as after its own. */
function removeByHand(world: World, host: Host): string | undefined {
  const { id } = memberOn(world, host)
  const stored = world.acknowledged.keys.get(recordKey)
  if (stored && healingRecordFormat.parse(stored.value, recordKey).swap?.includes(id))
    pastOf(world).hasVacated = true
  return removeMember(world, world.leader, id)
}

const snapshotOf = ({ acknowledged: { keys, revision } }: World, isBumped: boolean) => ({
  keys,
  revision: revision + (isBumped ? revisionsPerGeneration : 0),
})

const isAtHand = (world: World, host: Host): boolean =>
  runs(world, host) && !host.work && !host.isReadOnly && host.isMounted
const isMaster = (world: World, host: Host): boolean =>
  !!world.leader && isAtHand(world, host) && votes(world, host) && host.manifests === 'all'
const isSpare = (world: World, host: Host): boolean =>
  isAtHand(world, host) && !memberOn(world, host) && host.manifests === 'none' && !host.isListening
const isCutOff = (world: World, host: Host): boolean =>
  world.pool.every((other) => other === host || !isLinked(world, host, other))
const namesOf = (hosts: Host[]): string => hosts.map(({ name }) => name).join()
const survivorsIn = (world: World): Host[] =>
  world.pool.filter(
    (host) => isAtHand(world, host) && (host.manifests === 'all' || host.manifests === 'etcd'),
  )
const lastEntryOf = (world: World, hosts: Host[]) =>
  hosts
    .flatMap(({ data }) => (data?.cluster === world.cluster && data.entry) || [])
    .sort((one, other) => other.term - one.term || other.index - one.index)[0]

/**
 * What people do. They begin only where both worlds look the same to them, or the worlds could not be compared. `sees`
 * describes that, and is falsy if the work cannot begin.
 */
const works: Record<string, { sees(world: World, host: Host): unknown; change: Change }> = {
  'is-removed': {
    sees: (world, host) =>
      isMaster(world, host) &&
      !whyNotRemove(world, world.leader, memberOn(world, host).id) &&
      world.acknowledged.members
        .map((one) => one.host)
        .sort()
        .join(),
    change: (world, host) => removeByHand(world, host) ?? begin(world, host, 'removed'),
  },
  'is-reset': {
    sees: isMaster,
    change(world, host) {
      // kubeadm only warns if etcd refuses.
      removeByHand(world, host)
      Object.assign(begin(world, host, 'reset'), {
        manifests: 'none',
        data: undefined,
        keys: undefined,
        isHanging: false,
      })
    },
  },
  'moves-manifest': { sees: isMaster, change: sets({ manifests: 'no-etcd' }) },
  restores: {
    sees: (world, host) => (isMaster(world, host) && 'master') || (isSpare(world, host) && 'spare'),
    change(world, host, words) {
      Object.assign(begin(world, host, 'restored'), { kept: diskOf(host), isHanging: false })
      if (words.includes('in-a-pod') && host.manifests === 'none') host.manifests = 'etcd'
      else if (words.includes('without-manifests')) host.manifests = 'none'
      // A recovery founds its cluster with a random token.
      const hasSameId = words.includes('with-the-same-id') && !world.acknowledged.keys.has(recoveryKey)
      const data = found(
        world,
        [host],
        snapshotOf(world, words.includes('bumped')),
        'hand',
        hasSameId ? world.cluster.id : undefined,
      )
      const [own] = data.entry.members
      if (hasSameId && host.at === 0 && host.kept.data) data.id = own.id = host.kept.data.id
      const others = votersOf(world.acknowledged).filter((one) => one.host !== host.name)
      if (words.includes('for-all') && votes(world, host))
        data.entry.members = [own, ...others.map((one) => ({ ...one, id: newId(world) }))]
    },
  },
  'forces-new-cluster': {
    sees: (world, host) =>
      !world.leader &&
      host.isUp &&
      isAtHand(world, host) &&
      host.data.cluster === world.cluster &&
      votes(world, host) &&
      !!ownMember(host) &&
      !world.pool.some(({ work }) => work),
    change(world, host) {
      const { entry } = host.data
      const own = { ...ownMember(host), isLearner: false }
      const removed = [...entry.removed, ...entry.members.flatMap(({ id }) => (id === own.id ? [] : id))]
      host.data.entry = { ...entry, parent: entry, index: entry.index + 1, members: [own], removed }
      useCluster(world, begin(world, host, 'forced').data)
      for (const other of world.pool)
        Object.assign(other, { snapshot: undefined }, other !== host && { data: undefined })
    },
  },
  'is-made-a-voter': {
    sees: (world, host) =>
      isSpare(world, host) &&
      world.blocks.length === 0 &&
      world.acknowledged.members.every((one) => serves(hostNamed(world, one.host))) &&
      namesOf(world.pool.filter((one) => votes(world, one))),
    change: (world, host) =>
      addMember(world, world.leader, host.name, false) ??
      Object.assign(host, { manifests: 'all', data: undefined }),
  },
  'restores-all': {
    sees: (world) => namesOf(world.pool.filter((host) => isMaster(world, host))),
    change(world, _, words) {
      const masters = world.pool.filter((host) => isMaster(world, host))
      const absent = words.includes('with-absent') ? masters.filter((host) => isCutOff(world, host)) : []
      const restored = masters.filter((host) => !absent.includes(host))
      if (restored.length === 0) return
      const data = found(world, restored, snapshotOf(world, words.includes('bumped')), 'hand')
      for (const { name } of absent)
        data.entry.members.push({ id: newId(world), host: name, isLearner: false, isStarted: true })
      useCluster(world, data)
    },
  },
  'restores-spares': {
    sees: (world) => namesOf(world.pool.filter((host) => isSpare(world, host))),
    change(world) {
      const spares = world.pool.filter((host) => isSpare(world, host))
      for (const host of spares) Object.assign(begin(world, host, 'restored'), { kept: diskOf(host) })
      found(world, spares, snapshotOf(world, false), 'hand')
    },
  },
  recovers: {
    sees: (world) => !world.leader && lastEntryOf(world, survivorsIn(world)) && namesOf(survivorsIn(world)),
    change(world) {
      const [survivors, id] = [survivorsIn(world), newId(world)]
      const { keys, revision } = lastEntryOf(world, survivors)
      const latest = Math.max(
        revision,
        ...survivors.map(({ memory }) => ((memory?.generation ?? 1) - 1) * revisionsPerGeneration),
      )
      const record = {
        key: recoveryKey,
        value: recoveryRecordFormat.write({ clusterId: id }),
        modRevision: 1,
      }
      const data = { keys: new Map(keys).set(recoveryKey, record), revision: latest + revisionsPerGeneration }
      useCluster(world, found(world, survivors, data, 'holdfast', id))
      for (const host of survivors)
        Object.assign(host, {
          manifests: 'all',
          hasSpareManifests: false,
          isHanging: false,
          memory: host.memory && { generation: 0 },
        })
      // A recovery ends every experiment on a master.
      for (const host of world.pool)
        if (host.kept?.manifests !== 'none') endings['ends-restore'](world, host, [], [])
      pastOf(world).hasVacated = true
    },
  },
  'rotates-keys': {
    sees: (world) => !!world.leader && world.pool.every((host) => isAtHand(world, host)),
    change(world) {
      world.keys = `${world.keys}, rotated`
      for (const host of world.pool) host.keys = world.keys
    },
  },
}

/** Applies one line of a story, such as `a,b is-cut-from c 2380`, to both worlds. */
export function applyLine(worlds: readonly World[], line: string): void {
  const [names, verb, ...words] = line.split(' ')
  const change = failures[verb] ?? endings[verb] ?? works[verb]?.change
  if (!change) throw new Error(`unknown line: ${line}`)
  for (const name of names.split(',')) {
    const views = worlds.map((world) => !works[verb] || works[verb].sees(world, hostNamed(world, name)))
    if (views.some((view) => !view || view !== views[0])) continue
    for (const world of worlds) {
      change(world, hostNamed(world, name), words, named(world, names))
      if (works[verb]) runRaft(world)
    }
  }
  for (const world of worlds) runRaft(world)
}

/** kubeadm gives up after two minutes, and the administrator tries again five minutes after the start. */
const joinMs = { prepares: 15_000, givesUp: 120_000, again: 300_000 }

/** Administrators repeat `etcdctl member add` and `kubeadm join` until etcd accepts them. Call it after each round. */
export function continueWork(world: World): void {
  for (const host of world.pool) {
    if (host.work === 'joining') continueJoin(world, host)
    if (host.work !== 'adding' || !world.leader || !runs(world, host)) continue
    if (memberOn(world, host)) host.work = undefined
    else if (!addMember(world, world.leader, host.name, false))
      Object.assign(host, { work: undefined, data: undefined, isUp: false })
  }
}

function continueJoin(world: World, host: Host): void {
  const sinceMs = (world.nowMs - host.workSinceMs) % joinMs.again
  const isRunning = sinceMs < joinMs.givesUp && runs(world, host)
  Object.assign(host, { keys: world.keys, pause: isRunning ? 'kubeadm is running' : undefined })
  if (!isRunning || sinceMs < joinMs.prepares || !world.leader) return
  const member = memberOn(world, host)
  if (member && host.manifests === 'none') removeMember(world, world.leader, member.id)
  else if (!member && !addMember(world, world.leader, host.name, true))
    Object.assign(host, { manifests: 'all', data: undefined, isUp: false })
  else if (member && (!member.isLearner || !promoteMember(world, world.leader, member.id)))
    Object.assign(host, { work: undefined, pause: undefined })
}
