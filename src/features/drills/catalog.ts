import type { FaultSupport } from '../../clouds/cloud.ts'
import type { DropPackets, MachineFault } from './faults/fault.ts'
import type { Bounds } from './verdict.ts'

/** What a drill hits unless the user says otherwise. */
export type Target = 'follower' | 'leader' | 'worker' | 'zone' | 'masters'

/** One kind of fault, and how the cluster should respond to it. */
export interface Drill {
  name: string
  summary: string
  target: Target
  /** `kill` pulls a machine's plug. */
  fault: 'kill' | 'kill-with-volumes' | ((scope: FaultScope) => MachineFault)
  /** How long the fault lasts by default. Missing if it is instantaneous. */
  forMs?: number
  /** What must happen to the leadership of etcd `main`: it `stays` if a follower is hit, or `moves` if the leader is. */
  leader?: 'stays' | 'moves'
  /** Replaces the usual limits. */
  bounds?: (hitsLeader: boolean) => Bounds
  /** Why a cluster cannot have it. */
  unsupported?: (support: FaultSupport, heals: boolean) => string | undefined
  /** A master that is out for this long may get a new member of etcd. By default it never may. */
  replaceAfterMs?: number
  /** The fault ends once a spare votes in the master's place. `forMs` is the limit for that. */
  untilSwap?: 'then-continue' | 'then-reboot'
}

/** Whether it pulls a machine's plug. */
export const isKill = ({ fault }: Drill): boolean => typeof fault === 'string'

interface FaultScope {
  /** The addresses of the machines that get the fault, and of the cluster's others. */
  hit: readonly string[]
  others: readonly string[]
  support: FaultSupport
}

/** The bench has stricter limits for the median of several kills. */
const killBounds =
  (fullStrengthMs: number) =>
  (hitsLeader: boolean): Bounds => ({
    ...(hitsLeader ? { longestGapMs: 3000 } : { failedFraction: 0.01, failedAfterWindow: 0 }),
    fullStrengthMs,
  })

/** A bad master that the load balancer keeps using fails a third of the requests. */
export const usualBounds: Bounds = { longestGapMs: 5000, failedOverall: 0.2, fullStrengthMs: 60_000 }

const forMs = 20_000

/** The load balancer and clients still reach the machine, which is the harder case. */
const dropBetweenMachines =
  (which: Omit<DropPackets, 'kind' | 'peers'>) =>
  ({ others }: FaultScope): DropPackets => ({ kind: 'drop-packets', peers: { only: others }, ...which })

const killMaster: Drill = {
  name: 'kill-master',
  summary: "Pull the plug of a master's machine",
  target: 'follower',
  fault: 'kill',
  bounds: killBounds(30_000),
}

const loseVolumes: Drill = {
  name: 'lose-volumes',
  summary: "Pull the plug of a master's machine, and delete its volumes",
  target: 'follower',
  fault: 'kill-with-volumes',
  bounds: killBounds(40_000),
  replaceAfterMs: 0,
  unsupported: ({ hasVolumes }, heals) =>
    hasVolumes || heals ? undefined : 'healing is off, so no member would join again',
}

/** Every drill with a single fault, in the order of `drill run --all`. */
export const drills: readonly Drill[] = [
  killMaster,
  loseVolumes,
  { name: 'kill-worker', summary: "Pull the plug of a worker's machine", target: 'worker', fault: 'kill' },
  {
    name: 'hang-machine',
    summary: 'Stop every process of Kubernetes and Holdfast on a machine',
    target: 'leader',
    fault: () => ({ kind: 'hang-machine' }),
    forMs,
    leader: 'moves',
  },
  {
    name: 'kill-etcd',
    summary: 'Kill the process of an etcd member',
    target: 'leader',
    fault: () => ({ kind: 'kill', component: 'etcd' }),
  },
  {
    name: 'hang-etcd',
    summary: 'Stop the process of an etcd member',
    target: 'leader',
    fault: () => ({ kind: 'hang', component: 'etcd' }),
    forMs,
    leader: 'moves',
  },
  {
    name: 'kill-apiserver',
    summary: 'Kill the process of an apiserver',
    target: 'follower',
    fault: () => ({ kind: 'kill', component: 'kube-apiserver' }),
    leader: 'stays',
  },
  {
    name: 'hang-apiserver',
    summary: 'Stop the process of an apiserver',
    target: 'follower',
    fault: () => ({ kind: 'hang', component: 'kube-apiserver' }),
    forMs,
    leader: 'stays',
  },
  {
    name: 'lose-zone',
    summary: 'Cut all machines of a zone off from everything outside it',
    target: 'zone',
    fault: ({ hit }) => ({ kind: 'drop-packets', peers: { except: hit }, direction: 'both' }),
    forMs,
    leader: 'moves',
  },
  {
    name: 'partition',
    summary: 'Cut a master off from the other machines',
    target: 'leader',
    fault: dropBetweenMachines({ direction: 'both' }),
    forMs,
    leader: 'moves',
  },
  {
    name: 'partition-one-way',
    summary: 'Let a master send to the other machines, but hear nothing from them',
    target: 'follower',
    fault: dropBetweenMachines({ direction: 'incoming' }),
    forMs,
    leader: 'stays',
  },
  {
    name: 'packet-loss',
    summary: 'Drop a tenth of the packets between a master and the other machines',
    target: 'follower',
    fault: dropBetweenMachines({ direction: 'both', percent: 10 }),
    forMs,
    leader: 'stays',
  },
  {
    name: 'large-packet-loss',
    summary: 'Drop only the large packets between a master and the other machines, as a wrong MTU does',
    target: 'follower',
    fault: dropBetweenMachines({ direction: 'both', largerThanBytes: 600 }),
    forMs,
    leader: 'stays',
  },
  {
    name: 'full-disk',
    summary: 'Fill the disk of an etcd member, and restart the member',
    target: 'follower',
    fault: ({ support }) => ({ kind: 'fill-disk', isOnVolume: support.hasVolumes }),
    forMs,
    leader: 'stays',
  },
  {
    name: 'slow-disk',
    summary: 'Allow an etcd member only a few writes to its disk per second',
    target: 'leader',
    fault: () => ({ kind: 'slow-disk', writesPerSecond: 10 }),
    forMs: 30_000,
    leader: 'moves',
  },
  {
    name: 'expired-certificate',
    summary: 'Give an apiserver a certificate that has expired',
    target: 'follower',
    fault: () => ({ kind: 'expire-certificate' }),
    forMs: 30_000,
    leader: 'stays',
  },
  {
    name: 'store-down',
    summary: 'Take the state store away from all masters, and restart their agents',
    target: 'masters',
    fault: ({ support }) => ({ kind: 'hide-store', folder: support.storeFolder ?? '' }),
    forMs,
    unsupported: ({ storeFolder }) =>
      storeFolder ? undefined : 'machines have no way to the state store that can be cut by itself',
  },
]

/** Injects one randomly chosen drill after another. */
export const randomDrill = {
  name: 'random',
  summary: 'Inject random faults, one after the other; some kill machines or delete volumes',
  forMs: 180_000,
} as const

/** It hits a member of a fleet, so it is not among the drills for a single cluster. */
export const killCluster = {
  name: 'kill-cluster',
  summary: "Cut a fleet's member off until its applications have moved; needs a fleet",
} as const

export const drillNames: readonly string[] = [...drills, randomDrill].map(({ name }) => name)
