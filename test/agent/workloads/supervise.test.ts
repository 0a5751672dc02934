import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import type { WorkloadsContext } from '../../../src/agent/workloads/context.ts'
import { linkToAgent } from '../../../src/agent/workloads/link.ts'
import { binSize, lineOf, type Orders } from '../../../src/agent/workloads/protocol.ts'
import { evaluateHealth, type Signs, superviseWorkloads } from '../../../src/agent/workloads/supervise.ts'
import { testGate } from '../actions/test-gate.ts'

const folder = mkdtempSync(join(tmpdir(), 'hf-workloads-'))
afterAll(() => rmSync(folder, { recursive: true }))
const until = <T>(look: () => T) => expect.poll(look, { timeout: 20_000, interval: 10 })

function agent(name: string, start = async (): Promise<void> => {}) {
  const said = new Map<string, string>()
  const done: string[] = []
  const clock = { ms: 0 }
  const socketPath = join(folder, name)
  const context = {
    identity: { machineId: 'here' },
    reportWaiting: (part: string, reason: string | undefined) =>
      reason ? said.set(part, reason) : said.delete(part),
  } as unknown as WorkloadsContext
  const control = {
    start: () => start().finally(() => done.push('start')),
    kill: async () => void done.push('kill'),
  }
  const workloads = superviseWorkloads(context, testGate({}, clock).gate, {
    control,
    socketPath,
    pollIntervalMs: 10,
    now: () => clock.ms,
  })
  return { workloads, said, done, clock, socketPath }
}

// It goes first, because a link in this process would keep reporting the same variable.
test("the recycle bin's size is unknown once the process has exited", async () => {
  const { workloads, socketPath } = agent('size')
  const size = { volumes: 2, bytes: 20, boundBytes: 50 }
  workloads.assign({})
  const process = connect(socketPath)

  process.write(lineOf({ waiting: {}, binSize: size }))
  await until(() => binSize.current).toEqual(size)
  process.destroy()

  await until(() => binSize.current).toBeUndefined()
})

test.each<[string, Partial<Signs>, string | undefined, boolean]>([
  ['it reported a moment ago', {}, undefined, false],
  ['it is starting', { isConnected: false }, undefined, false],
  ['it never reported', { isConnected: false, heardMs: 80_000 }, 'the process is not running', false],
  ['it is silent', { heardMs: 80_000 }, 'the process is not responding', false],
  ['it has been silent for over a minute', { heardMs: 30_000 }, 'the process is not responding', true],
  ['it ended', { isConnected: false, endedMs: [99_500] }, 'the process has exited', false],
  ['it ended once and is back', { endedMs: [95_000] }, undefined, false],
  ['it ended twice and is back', { endedMs: [80_000, 95_000] }, 'the process keeps crashing', false],
  ['it has run for a minute since', { endedMs: [20_000, 30_000] }, undefined, false],
])('the verdict if %s', (_, signs, trouble, restart) => {
  const verdict = evaluateHealth({ heardMs: 99_000, isConnected: true, endedMs: [], ...signs }, 100_000)

  expect([verdict.trouble, verdict.restart]).toEqual([trouble, restart])
})

test('the process gets its orders, and the agent passes its reasons on within bounds', async () => {
  const { workloads, said, done, socketPath } = agent('orders')
  let orders: Orders | undefined
  const onOrders = (next: Orders): void => {
    orders = next
  }
  expect(done).toEqual([])

  workloads.assign({ deadNodes: ['gone'] })
  const reportWaiting = linkToAgent({
    socketPath,
    everyMs: 20,
    print: () => {},
    onSilence: () => {},
    onOrders,
  })
  workloads.assign({ coordinates: true })
  reportWaiting('claims', 'x'.repeat(1_000_000))

  await until(() => orders).toEqual({
    identity: { machineId: 'here' },
    deadNodes: ['gone'],
    coordinates: true,
  })
  await until(() => said.get('workloads: claims')?.length).toBeLessThan(500)
  reportWaiting('claims', undefined)
  await until(() => said.size).toBe(0)
  expect(done).toEqual(['start'])
})

test('the agent knows what unhealthy nodes hold only while the process reports', async () => {
  const { workloads, clock, socketPath } = agent('losses')
  const losses = { w: [{ kind: 'local-volume', name: 'shop/db' }] } as const
  workloads.assign({ brokenNodes: ['w'] })
  const process = connect(socketPath)

  process.write(lineOf({ waiting: {}, losses }))
  await until(() => workloads.losses()).toEqual(losses)
  clock.ms = 31_000

  expect(workloads.losses()).toEqual({})
  process.destroy()
})

test('a process that hangs is reported and then restarted, and one that exits is reported immediately', async () => {
  const { workloads, said, done, clock, socketPath } = agent('hangs')
  workloads.assign({})
  const process = connect(socketPath)
  process.write(lineOf({ waiting: {} }))
  await once(process, 'data')

  clock.ms = 20_000
  await until(() => said.get('workloads')).toBe('the process is not responding')
  clock.ms = 61_000
  await until(() => done).toEqual(['start', 'kill', 'start'])
  process.write(lineOf({ waiting: {} }))
  await until(() => said.size).toBe(0)
  process.destroy()

  await until(() => said.get('workloads')).toBe('the process has exited')
})

test('a process that cannot be started is named and tried again', async () => {
  const { workloads, said, done } = agent('masked', () => Promise.reject(new Error('the unit is masked')))

  workloads.assign({})

  await until(() => said.get('workloads')).toContain('the unit is masked')
  await until(() => done.length).toBeGreaterThan(1)
})

test('the process detects an agent that stops responding', async () => {
  const socketPath = join(folder, 'silent')
  const silent = createServer((socket) => socket.resume()).listen(socketPath)
  await once(silent, 'listening')
  let silences = 0

  linkToAgent({ socketPath, everyMs: 20, print: () => {}, onOrders: () => {}, onSilence: () => silences++ })

  await until(() => silences).toBeGreaterThan(0)
  silent.close()
})
