import { powerKeeper } from '../../../../src/control-plane/kubeadm/agent/fencing/fencing.ts'
import { powerUndoer } from '../../../../src/control-plane/kubeadm/agent/fencing/fencing-undo.ts'
import type { Healer } from '../../../../src/control-plane/kubeadm/agent/healing/healing.ts'
import { declaration } from '../fencing/world.ts'
import { put, refuseIfFull, runRaft, serves } from './raft.ts'
import { checkRelease, checkSwitchOff } from './rules.ts'
import { boot, dials, endAgent, type Host, hostNamed, runs, tickMs, type World } from './world.ts'

/* Nodes and controllers for the agent's power control. ../power has the slow and broken controllers. */

const nodeGraceMs = 45_000
const podsLeaveMs = 20_000

export const isSilent = ({ node }: Host): boolean => node.unheardMs > nodeGraceMs

/** Kubelets report, and the controller-manager counts how long the others have not. */
export function runKubernetes(world: World): void {
  if (!world.leader || !world.layout.hasPower) return
  const apiservers = world.pool.filter(
    (host) => host.manifests === 'all' && serves(host) && host.leader === world.leader,
  )
  for (const host of world.hosts)
    if (runs(world, host) && apiservers.some((apiserver) => dials(world, host, apiserver, 2379)))
      Object.assign(host.node, { heardMs: world.nowMs, unheardMs: 0, bootedMs: host.bootedMs })
    else host.node.unheardMs += tickMs
}

const nodeOf = (host: Host) => ({
  metadata: { name: host.name },
  spec: { taints: host.node.taints },
  status: {
    conditions: [{ type: 'Ready', status: isSilent(host) ? 'Unknown' : 'True' }],
    nodeInfo: { bootID: String(host.node.bootedMs) },
  },
})

function apiOf(world: World, self: Host) {
  const hostAt = (path: string): Host => hostNamed(world, path.replace(/.*(\/|%3D)/, ''))
  return {
    async each(path: string, onObject: (object: unknown) => void) {
      if (self.data?.cluster !== world.cluster || !serves(self)) throw new Error('no quorum')
      if (path === '/api/v1/nodes') for (const host of world.hosts) onObject(nodeOf(host))
      else if (world.nowMs - hostAt(path).node.taintedMs < podsLeaveMs) onObject({})
    },
    get: async (path: string) => nodeOf(hostAt(path)),
    async patch(path: string, { spec: { taints } }) {
      refuseIfFull(world)
      const host = hostAt(path)
      if (taints.length > 0) checkRelease(world, host)
      world.events.push(`${self.name} ${taints.length > 0 ? 'releases' : 'restores'} ${host.name}`)
      Object.assign(host.node, { taints, taintedMs: world.nowMs })
    },
  }
}

/** Answers as a fence agent behind the shell that prints its exit code. */
function fence(world: World, self: Host, input: string): string {
  const { action, plug } = Object.fromEntries(input.split('\n').map((line) => line.split('=')))
  const host = hostNamed(world, plug)
  const isOff = host.isControllerStale || host.isOff || host.isDead
  if (action === 'status') return isOff ? 'Status: OFF\n\n2' : 'Status: ON\n\n0'
  world.events.push(`${self.name} switches ${action} ${host.name}`)
  if (action === 'on' && host.isOff && !host.isControllerStale) {
    const { isDead } = host
    boot(world, host)
    host.isDead = isDead
  } else if (action === 'off' && !isOff) {
    checkSwitchOff(world, host)
    Object.assign(host, { isOff: true, switchedOffMs: world.nowMs })
    endAgent(world, host)
  }
  runRaft(world)
  return 'Success\n0'
}

export function powerControl(world: World, self: Host, pool: readonly object[], healer: Healer) {
  const read = (key: string, { serializable = false } = {}) => {
    if (!self.isUp || !self.isReady || !(serializable || serves(self))) throw new Error('no quorum')
    return self.data.entry?.keys.get(key)
  }
  const etcd = {
    get: async (key: string, options?: object) => read(key, options),
    async putIfRevision(key: string, value: string, modRevision: number) {
      refuseIfFull(world)
      const isCurrent = (read(key)?.modRevision ?? 0) === modRevision
      if (isCurrent) put(world, self, key, value)
      return isCurrent
    },
  }
  const controls = new Map(
    world.hosts.map(({ name }) => [name, { agent: 'fence_test', options: { plug: name } }]),
  )
  const api = apiOf(world, self)
  const dependencies = {
    host: { run: async (_, { input }) => ({ stdout: fence(world, self, input) }) },
    api: async () => api,
    controls: async () => controls,
    kubeletAnswers: async ({ name }) =>
      runs(world, hostNamed(world, name)) && dials(world, self, hostNamed(world, name), 2379),
    recordEvent: () => {},
    permits: async (_, reason) => reason !== undefined && !world.layout.isDryRun,
    nowMs: () => world.nowMs,
  }
  const settings = { node: self.name, declaration, pool }
  const [keep, undoPower] = [powerKeeper, powerUndoer].map((start) => start(settings, etcd, dependencies))
  let notes = []
  return {
    async round() {
      notes = []
      notes = [...(await keep(healer.leadership())), ...(await undoPower(healer.isLeaderless()))]
    },
    notes: () => notes,
  }
}
