import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import type { AgentContext } from '../../../src/agent/context.ts'
import { withEvent } from '../../../src/agent/events/record.ts'
import { trimNode } from '../../../src/agent/node/node-watch.ts'
import { rememberingStore } from '../../../src/agent/remembering-store.ts'
import { repairMachines } from '../../../src/agent/seats/repair/repair.ts'
import { nodeLosses } from '../../../src/agent/workloads/dead-nodes.ts'
import type { Machine } from '../../../src/core/inventory.ts'
import { type KubeApi, KubeApiError } from '../../../src/kube/api/api.ts'
import type { Node } from '../../../src/kube/api/objects.ts'
import { noteStopped } from '../../../src/operations/components/component.ts'
import { restrictStore } from '../../../src/state/store/access.ts'
import type { AgentEvent } from '../../../src/state/store/events.ts'
import { heartbeatFormat } from '../../../src/state/store/heartbeats.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import type { StateStore } from '../../../src/state/store/store.ts'
import { testGate } from '../actions/test-gate.ts'

const node = (name: string, status: string, message = ''): Node => ({
  metadata: { name },
  status: { conditions: [{ type: 'Ready', status, message }] },
})

/** Masters a, b and c and the worker w, with a real store, a master's rights in it, and a clock that the test moves. */
async function cluster(networking = 'vxlan') {
  const store = openMemoryStore()
  const folder = mkdtempSync(join(tmpdir(), 'hf-repair-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const machines = ['a', 'b', 'c', 'w'].map(
    (id) => ({ id, group: id, zone: id, role: id === 'w' ? 'node' : 'master', state: 'running' }) as Machine,
  )
  for (const { id, role } of machines) {
    const group = { metadata: { name: id }, spec: { role, size: 1, repair: { after: '1m' } } }
    await store.put(keys.group('c', id), JSON.stringify(group))
  }
  const nodes = new Map(machines.map(({ id }) => [id, node(id, 'True')]))
  const world = {
    ...{ store, nodes, watched: nodes, monotonicMs: 0, wallMs: Date.parse('2030-01-01T00:00:00Z') },
    ...{ apiWorks: true, serving: ['a', 'b', 'c'], alarm: undefined as string | undefined },
    ...{
      webhookRefuses: false,
      webhookCovers: /\/leases\//,
      kubeletsAnswer: true,
      cloudRefuses: false,
      requests: 0,
    },
    volumes: [] as object[] | undefined,
    workloadsRun: true,
    done: [] as string[],
    events: [] as readonly AgentEvent[],
    said: new Map<string, string | undefined>(),
  }
  const admit = async (): Promise<void> => {
    if (world.webhookRefuses)
      throw new KubeApiError(500, 'InternalError', 'failed calling webhook "policy": no route')
  }
  const api = {
    rawGet: async (path: string) =>
      (path.includes('/proxy/') ? world.kubeletsAnswer : world.apiWorks)
        ? 'ok'
        : Promise.reject(new Error('refused')),
    tryGet: async (path: string) => nodes.get(path.split('/').at(-1) ?? ''),
    patch: async (path: string) => (world.webhookCovers.test(path) ? admit() : undefined),
    create: async () => admit(),
    each: async (path: string, onObject: (object: object) => void) => {
      if (!world.volumes) throw new Error('timed out')
      if (path.endsWith('/persistentvolumes')) world.volumes.forEach(onObject)
    },
  } as unknown as KubeApi
  const ask = (what: string) => async (id: string) => {
    if (world.cloudRefuses) throw new Error('not authorized')
    world.done.push(`${what} ${id}`)
  }

  function term(machineId: string): (seconds: number) => Promise<void> {
    const identity = { cluster: 'c', machineId, role: 'master', group: machineId } as const
    const counted = new Proxy(restrictStore(store, identity), {
      get(own, name: keyof StateStore) {
        world.requests += 1
        return own[name]
      },
    })
    const losses = nodeLosses(
      async () => api,
      () => world.monotonicMs,
    )
    const context = {
      workloads: {
        assign: ({ brokenNodes }) => world.workloadsRun && losses.ask(brokenNodes),
        losses: losses.answers,
      },
      identity,
      cluster: { spec: { networking: { kind: networking } } },
      store: rememberingStore(counted, join(folder, machineId)),
      provider: { restart: ask('restart'), terminate: ask('terminate'), bootMs: 60_000 },
      wake: () => {},
      reportWaiting: (part: string, reason?: string) => world.said.set(part, reason),
    } as unknown as AgentContext
    const ended = new AbortController()
    const stepDown = (): void => {
      world.done.push(`${machineId} steps down`)
      ended.abort()
    }
    const { gate } = testGate({ isDryRun: async () => world.isDryRun ?? false })
    const work = repairMachines(
      { context: { ...context, gate }, api: async () => api, signal: ended.signal, stepDown },
      {
        monotonicMs: () => world.monotonicMs,
        wallMs: () => world.wallMs,
        record: (reason, message) => {
          const at = new Date(world.wallMs).toISOString()
          world.events = withEvent(world.events, { at, reason, message, severity: 'warning' })
        },
        observeQuorum: async () => ({ voters: 3, serving: world.serving, alarm: world.alarm }),
      },
    )
    const look = async () => ({
      machines,
      nodes: new Map([...world.watched].map(([name, one]) => [name, trimNode(one)])),
    })
    return async (seconds) => {
      for (let passed = 0; passed < seconds && !ended.signal.aborted; passed += 5) {
        world.monotonicMs += 5_000
        world.wallMs += 5_000
        world.said.set('repairs', (await work(look)) ?? undefined)
      }
    }
  }
  return { world, term, pass: term('a') }
}

const reasons = ({ events }: { events: readonly AgentEvent[] }) => events.map(({ reason }) => reason)

test('a healthy cluster costs no request to the state store', async () => {
  const { world, pass } = await cluster()
  await pass(5)
  world.requests = 0

  await pass(600)

  expect(world.requests).toBe(0)
})

test('a worker is announced, restarted, and replaced by the next coordinating master', async () => {
  const { world, term, pass } = await cluster()
  world.nodes.set('w', node('w', 'Unknown'))

  await pass(30)
  expect(world.said.get('repair of w')).toMatch(/restarted at 2030-01-01T00:01:05Z$/)
  await pass(40)
  expect(world.done).toEqual(['restart w'])
  await term('b')(70)

  expect(world.done).toEqual(['restart w', 'terminate w'])
  expect(reasons(world)).toEqual(['MachineRestarted', 'MachineReplaced'])
})

test('a dry run restarts nothing, and the repair follows once it has ended', async () => {
  const { world, pass } = await cluster()
  Object.assign(world, { isDryRun: true })
  world.nodes.set('w', node('w', 'Unknown'))

  await pass(600)
  expect(world.done).toEqual([])
  Object.assign(world, { isDryRun: false })
  await pass(10)

  expect(world.done).toEqual(['restart w'])
})

const onWorker = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['w'] }] }
const localVolume = {
  spec: {
    claimRef: { namespace: 'shop', name: 'db' },
    nodeAffinity: { required: { nodeSelectorTerms: [onWorker] } },
  },
}

test.each([
  ['it has a local volume', { volumes: [localVolume] }, /shop\/db/],
  ['volumes cannot be listed', { volumes: undefined }, /timed out/],
  ['the workloads process is down', { workloadsRun: false }, /workloads process/],
])('a worker is only restarted if %s', async (_, change, reason) => {
  const { world, pass } = await cluster()
  Object.assign(world, change).nodes.set('w', node('w', 'Unknown'))

  await pass(600)

  expect(world.done).toEqual(['restart w'])
  expect(world.said.get('repair of w')).toMatch(reason)
})

test('a worker that keeps crashing is replaced while another machine stays unhealthy', async () => {
  const { world, pass } = await cluster()
  const untouched = { role: 'master', size: 1, repair: { enabled: false } }
  await world.store.put(keys.group('c', 'c'), JSON.stringify({ metadata: { name: 'c' }, spec: untouched }))
  world.nodes.set('c', node('c', 'Unknown'))

  for (let crashes = 0; crashes < 10; crashes++) {
    world.nodes.set('w', node('w', 'Unknown'))
    await pass(30)
    world.nodes.set('w', node('w', 'True'))
    await pass(45)
  }

  expect(world.done.slice(0, 2)).toEqual(['restart w', 'terminate w'])
})

test('two masters that both think they coordinate restart a machine once', async () => {
  const { world, term, pass } = await cluster()
  const other = term('b')
  world.nodes.set('w', node('w', 'Unknown'))

  for (let look = 0; look < 8; look += 1) await Promise.all([pass(5), other(5)])

  expect(world.done).toEqual(['restart w'])
})

test('a watch that is stuck restarts nothing', async () => {
  const { world, pass } = await cluster()
  world.watched = new Map([...world.nodes, ['w', node('w', 'Unknown')]])

  await pass(300)

  expect(world.done).toEqual([])
})

type World = Awaited<ReturnType<typeof cluster>>['world']

test.each<[string, (world: World) => unknown, RegExp]>([
  ['the API is down', (world) => Object.assign(world, { apiWorks: false }), /API is not responding/],
  ['etcd is full', (world) => Object.assign(world, { alarm: 'NOSPACE' }), /NOSPACE/],
  ['a webhook refuses leases', (world) => Object.assign(world, { webhookRefuses: true }), /webhook "policy"/],
  [
    'a webhook keeps it from getting a pod range',
    (world) => Object.assign(world, { webhookRefuses: true, webhookCovers: /nodes\/w\?/ }),
    /webhook "policy"/,
  ],
  ['it has no join token', ({ nodes }) => nodes.delete('w'), /join token/],
  ['a restore is unfinished', ({ store }) => store.put(keys.restoring('c'), '{}'), /restore/],
  ['the cluster is being deleted', ({ store }) => store.put(keys.deletion('c'), '{}'), /deleted/],
  [
    'an operator stopped kubelet while its agent was silent',
    async ({ store }) => {
      const last = heartbeatFormat.write({ machine: 'w', at: '2030-01-01T00:00:00Z', waiting: {} })
      await store.put(keys.machine('c', 'w'), last)
      await noteStopped(store, 'c', 'w', ['kubelet'])
    },
    /stopped kubelet/,
  ],
])('nothing is repaired while %s', async (_, cause, reason) => {
  const { world, pass } = await cluster()
  world.nodes.set('w', node('w', 'Unknown'))
  await cause(world)

  await pass(300)

  expect(world.done).toEqual([])
  expect(world.said.get('repair of w')).toMatch(reason)
})

test('a hung worker is restarted although a webhook for leases is down, but not replaced', async () => {
  const { world, pass } = await cluster()
  world.nodes.set('w', node('w', 'Unknown'))
  Object.assign(world, { webhookRefuses: true, kubeletsAnswer: false })

  await pass(600)

  expect(world.done).toEqual(['restart w'])
})

test.each([
  ['cni', []],
  ['vxlan', ['restart w']],
])('a node without a pod network, with the networking %s', async (networking, done) => {
  const { world, pass } = await cluster(networking)
  world.nodes.set('w', node('w', 'False', 'Network plugin returns error: cni plugin not initialized'))

  await pass(90)

  expect(world.done).toEqual(done)
})

test.each([
  ['join tokens', 'failed calling webhook "policy"', ['restart w']],
  ['certificates of kubelets', 'not approved: csr-1 of a stranger', ['restart w', 'terminate w']],
])('a worker is only replaced if its replacement can join: %s', async (duty, reason, done) => {
  const { world, pass } = await cluster()
  const own = { machine: 'a', at: '2030-01-01T00:00:00Z', waiting: { [duty]: reason } }
  await world.store.put(keys.machine('c', 'a'), heartbeatFormat.write(own))
  world.nodes.set('w', node('w', 'Unknown'))

  await pass(150)

  expect(world.done).toEqual(done)
})

test('a command holds repairs back until it is killed', async () => {
  const { world, pass } = await cluster()
  world.nodes.set('w', node('w', 'Unknown'))
  for (let renewal = 0; renewal < 30; renewal += 1) {
    await world.store.put(keys.lock('c', 'operation'), '{}')
    await pass(10)
  }
  expect(world.done).toEqual([])

  await pass(120)

  expect(world.done).toEqual(['restart w'])
})

test('after the host was suspended, a machine gets its full time again', async () => {
  const { world, pass } = await cluster()
  world.nodes.set('w', node('w', 'Unknown'))
  await pass(55)

  world.wallMs += 3_600_000
  await pass(55)

  expect(world.done).toEqual([])
  await pass(15)
  expect(world.done).toEqual(['restart w'])
})

test('a refusal of the cloud is shown, and the restart is tried again', async () => {
  const { world, pass } = await cluster()
  world.nodes.set('w', node('w', 'Unknown'))
  world.cloudRefuses = true

  await pass(90)
  expect(world.said.get('repair of w')).toMatch(/will be restarted at .* not authorized$/)
  world.cloudRefuses = false
  await pass(60)

  expect([world.done, reasons(world)]).toEqual([['restart w'], ['RepairFailed', 'MachineRestarted']])
})

test('a coordinating master that is unhealthy or partitioned steps down', async () => {
  const [broken, cut] = [await cluster(), await cluster()]
  broken.world.nodes.set('a', node('a', 'Unknown'))
  Object.assign(cut.world, { apiWorks: false, serving: [] })

  await Promise.all([broken.pass(300), cut.pass(300)])

  expect([broken.world.done, cut.world.done]).toEqual([['a steps down'], ['a steps down']])
})
