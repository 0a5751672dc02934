import { powerKeeper } from '../../../../src/control-plane/kubeadm/agent/fencing/fencing.ts'
import { clusterWithDefaults } from '../../../../src/spec/defaults.ts'
import { writeCluster } from '../../../../src/spec/write.ts'

/* Hosts, their controllers, etcd and the API in simulated time. The agents' own code runs in it. */

export const roundMs = 5_000
export const afterMs = 60_000
export const bootMs = 120_000
const bootsInMs = 40_000
const nodeGraceMs = 45_000
const podsLeaveMs = 20_000
const outOfService = 'node.kubernetes.io/out-of-service'

export interface SimulatedHost {
  name: string
  votes: boolean
  isOn: boolean
  /** When its system is up after it was switched on. */
  upAtMs: number
  isHung: boolean
  /** It hangs again at each boot. */
  isBroken: boolean
  isCutOff: boolean
  /** Its kubelet runs, but does not reach the API. */
  lacksApi: boolean
  /** Its etcd runs, but its kubelet does not. */
  lacksKubelet: boolean
  /** `late` carries out an order after its fence agent has given up. */
  controller: 'works' | 'gone' | 'hangs' | 'late' | 'crashes'
  /** The host that its controller really switches. */
  wiredTo: string
  hasControl: boolean
  hasNode: boolean
  isCordoned: boolean
  taints: { key: string; value: string; effect: string }[]
  hasPod: boolean
  hasStuckVolume: boolean
  heardMs: number
  /** `upAtMs` at its last report. */
  heardBoot: number
  /** The boot during which its controller last said "on". */
  confirmedBoot?: number
  taintedMs: number
}

export interface Happening {
  what: 'off' | 'on' | 'proof' | 'taint' | 'untaint' | 'warning'
  host: SimulatedHost
  by: string
}

/** What host.json has. */
export const declaration = writeCluster(
  clusterWithDefaults({
    apiVersion: 'holdfast.dev/v1',
    kind: 'Cluster',
    metadata: { name: 'farm' },
    spec: {
      hosts: [{ name: 'm1', address: '10.0.0.1', role: 'master' }],
      repair: { after: '1m', boot: '2m' },
    },
  }),
)

const newHost = (name: string): SimulatedHost => ({
  name,
  votes: name.startsWith('m'),
  isOn: true,
  upAtMs: -bootMs,
  isHung: false,
  isBroken: false,
  isCutOff: false,
  lacksApi: false,
  lacksKubelet: false,
  controller: 'works',
  wiredTo: name,
  hasControl: true,
  hasNode: true,
  isCordoned: false,
  taints: [],
  hasPod: true,
  hasStuckVolume: false,
  heardMs: 0,
  heardBoot: -bootMs,
  taintedMs: 0,
})

const numbered = (letter: string, count: number) =>
  Array.from({ length: count }, (_, index) => `${letter}${index + 1}`)

/** Masters are m1, m2, …; spares and workers are w1, w2, … */
export function newWorld(masters: number, workers: number, onHappening: (happening: Happening) => void) {
  const hosts = [...numbered('m', masters), ...numbered('w', workers)].map(newHost)
  const named = (name: string): SimulatedHost => {
    const found = hosts.find((host) => host.name === name)
    if (!found) throw new Error(`there is no host ${name}`)
    return found
  }
  const agents = new Map<string, ReturnType<typeof powerKeeper>>()
  let timers: { atMs: number; run(): void }[] = []
  const later = (inMs: number, run: () => void) => timers.push({ atMs: world.nowMs + inMs, run })

  const world = {
    hosts,
    named,
    /** The controllers are asked once before a story begins. */
    nowMs: -60_000,
    spares: [] as string[],
    leader: 'm1',
    /** For one round, this master also believes that it leads. */
    formerLeader: undefined as string | undefined,
    pause: undefined as string | undefined,
    diesAfterWrite: false,
    refusesTaints: false,
    stored: undefined as { value: string; modRevision: number } | undefined,
    notes: [] as { host: string; text: string; inMs?: number }[],
    isUp: (host: SimulatedHost) => host.isOn && world.nowMs >= host.upAtMs && !host.isHung && !host.isCutOff,
    isSilent: (host: SimulatedHost) => world.nowMs - host.heardMs > nodeGraceMs,
    serving: () => hosts.filter((host) => host.votes && world.isUp(host)).map(({ name }) => name),
    hasQuorum: () => 2 * world.serving().length > hosts.filter(({ votes }) => votes).length,
    record: () => (world.stored ? JSON.parse(world.stored.value).hosts : {}),
    restartAgent: (name: string) => agents.delete(name),
    power(host: SimulatedHost, isOn: boolean): void {
      if (isOn && !host.isOn) Object.assign(host, { upAtMs: world.nowMs + bootsInMs, isHung: host.isBroken })
      host.isOn = isOn
    },
    round,
  }

  /** Answers as a fence agent behind the shell that prints its exit code. */
  function fence(by: string, input: string): Promise<{ stdout: string }> {
    const { action, plug } = Object.fromEntries(input.split('\n').map((line) => line.split('=')))
    const host = named(plug)
    const [wired, boot] = [named(host.wiredTo), host.heardBoot]
    if (action !== 'status') onHappening({ what: action, host, by })
    return new Promise((resolve) => {
      const answer = (inMs: number, stdout: () => string) => later(inMs, () => resolve({ stdout: stdout() }))
      if (host.controller === 'gone') return answer(20_000, () => 'Connection timed out\n1')
      if (host.controller === 'hangs') return answer(90_000, () => '\n124')
      if (host.controller === 'crashes') return answer(1_000, () => "can't open file\n2")
      if (action === 'status')
        return answer(1_000, () => {
          if (wired.isOn) host.confirmedBoot = boot
          else onHappening({ what: 'proof', host, by })
          return wired.isOn ? 'Status: ON\n\n0' : 'Status: OFF\n\n2'
        })
      const isLate = host.controller === 'late'
      later(isLate ? 80_000 : 5_000, () => world.power(wired, action === 'on'))
      return isLate ? answer(20_000, () => 'Failed: Timed out\n1') : answer(5_000, () => 'Success\n0')
    })
  }

  const nodeOf = (host: SimulatedHost) => ({
    metadata: { name: host.name },
    spec: { taints: host.taints, unschedulable: host.isCordoned },
    status: {
      conditions: [{ type: 'Ready', status: world.isSilent(host) ? 'Unknown' : 'True' }],
      nodeInfo: { bootID: String(host.heardBoot) },
      volumesAttached: host.hasStuckVolume ? [{ name: 'data' }] : [],
    },
  })

  const apiFor = (by: string) => ({
    async each(path: string, onObject: (object: unknown) => void) {
      if (path === '/api/v1/nodes')
        for (const host of hosts.filter(({ hasNode }) => hasNode)) onObject(nodeOf(host))
      else if (named(path.replace(/.*%3D/, '')).hasPod) onObject({})
    },
    get: async (path: string) => nodeOf(named(path.replace(/.*\//, ''))),
    async patch(path: string, { spec }) {
      if (world.refusesTaints) throw new Error('a webhook is down')
      const host = named(path.replace(/.*\//, ''))
      onHappening({ what: spec.taints.length > host.taints.length ? 'taint' : 'untaint', host, by })
      Object.assign(host, { taints: spec.taints, taintedMs: world.nowMs })
    },
  })

  function startAgent(node: string) {
    const etcd = {
      get: async () => world.stored,
      async putIfRevision(_: string, value: string, revision: number) {
        if (revision !== (world.stored?.modRevision ?? 0)) return false
        world.stored = { value, modRevision: revision + 1 }
        if (!world.diesAfterWrite) return true
        world.diesAfterWrite = false
        agents.delete(node)
        throw new AgentDied()
      },
    }
    const controlOf = ({ name }: SimulatedHost) => [name, { agent: 'fence_test', options: { plug: name } }]
    const agent = powerKeeper(
      { node, declaration } as never,
      etcd as never,
      {
        host: { run: (_, { input }) => fence(node, input) },
        api: async () => apiFor(node),
        controls: async () => new Map(hosts.filter(({ hasControl }) => hasControl).map(controlOf) as never),
        kubeletAnswers: async ({ name }) => world.isUp(named(name)) && !named(name).lacksKubelet,
        recordEvent(reason, _, name) {
          if (reason === 'EtcdNeedsOperator') onHappening({ what: 'warning', host: named(name), by: node })
        },
        nowMs: () => world.nowMs,
        permits: async (_, reason) => reason !== undefined,
      } as never,
    )
    agents.set(node, agent)
    return agent
  }

  function runKubernetes(): void {
    for (const host of hosts) {
      if (world.isUp(host) && !host.lacksApi && !host.lacksKubelet)
        Object.assign(host, { heardMs: world.nowMs, heardBoot: host.upAtMs })
      const isOut = host.taints.some(({ key }) => key === outOfService)
      if (isOut && world.nowMs - host.taintedMs >= podsLeaveMs) host.hasPod = false
      if (!isOut && !world.isSilent(host)) host.hasPod = true
    }
  }

  /** Five seconds pass, and the leader's agent takes its turn. */
  async function round(): Promise<void> {
    world.nowMs += roundMs
    const due = timers.filter(({ atMs }) => atMs <= world.nowMs)
    timers = timers.filter((timer) => !due.includes(timer))
    for (const { run } of due) run()
    if (due.length > 0) await new Promise(setImmediate)
    for (const host of hosts) if (!host.isOn || host.isHung) agents.delete(host.name)
    if (!world.hasQuorum()) return
    runKubernetes()
    const serving = world.serving()
    if (!serving.includes(world.leader)) world.leader = serving[0] as string
    const voters = hosts.filter(({ votes }) => votes).map(({ name }) => name)
    const leading = serving.filter((name) => name === world.leader || name === world.formerLeader)
    world.formerLeader = undefined
    const turns = leading.map(async (self) => {
      const isBooting = world.nowMs - named(self).upAtMs < bootMs
      const hold = isBooting ? "the leader's host has only just started" : undefined
      const leadership = {
        self,
        voters,
        spares: world.spares,
        serving,
        reached: serving,
        pause: world.pause,
        hold,
      }
      world.notes = await (agents.get(self) ?? startAgent(self))(leadership).catch((error) =>
        error instanceof AgentDied ? [] : Promise.reject(error),
      )
    })
    await Promise.all(turns)
  }

  return world
}

class AgentDied extends Error {}

export type World = ReturnType<typeof newWorld>

const set = (fields: Partial<SimulatedHost>) => (_: World, host: SimulatedHost) => Object.assign(host, fields)

/** What can happen to a host, in the words of the stories. */
export const faults: Record<string, (world: World, host: SimulatedHost) => unknown> = {
  hangs: set({ isHung: true }),
  wakes: set({ isHung: false }),
  breaks: set({ isHung: true, isBroken: true }),
  'is repaired': set({ isBroken: false }),
  reboots: (world, host) => Object.assign(host, { upAtMs: world.nowMs + bootMs }),
  'loses power': (world, host) => world.power(host, false),
  'is switched on': (world, host) => world.power(host, true),
  'is cut off': set({ isCutOff: true }),
  'is connected': set({ isCutOff: false, lacksApi: false, lacksKubelet: false }),
  'loses the API': set({ lacksApi: true }),
  'loses its kubelet': set({ lacksKubelet: true }),
  'loses its controller': set({ controller: 'gone' }),
  'has a controller that hangs': set({ controller: 'hangs' }),
  'has a late controller': set({ controller: 'late' }),
  'has a fence agent that crashes': set({ controller: 'crashes' }),
  'has a working controller': set({ controller: 'works' }),
  'has a stuck volume': set({ hasStuckVolume: true }),
  'is cordoned': set({ isCordoned: true }),
  'is uncordoned': set({ isCordoned: false }),
  'is tainted by hand': (_, host) =>
    host.taints.length === 0 &&
    host.taints.push({ key: outOfService, value: 'nodeshutdown', effect: 'NoExecute' }),
  leads: (world, host) =>
    host.votes && Object.assign(world, { formerLeader: world.leader, leader: host.name }),
  'restarts its agent': (world, host) => world.restartAgent(host.name),
  'has an agent that dies after its next write': (world) => Object.assign(world, { diesAfterWrite: true }),
  'is locked by an operator': (world) => Object.assign(world, { pause: 'an operator is at work' }),
  'is unlocked': (world) => Object.assign(world, { pause: undefined }),
}
