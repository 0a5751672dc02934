import { homedir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { linearizableRecipe } from '../../../src/assets/catalog.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import { assetContext } from '../../../src/assets/resolve.ts'
import { silent } from '../../../src/base/events.ts'
import { homeFolders } from '../../../src/base/system/home.ts'
import { until } from '../../../src/base/until.ts'
import {
  startConsistencyClients,
  violationsOf,
} from '../../../src/features/drills/consistency/consistency.ts'
import { checkHistory } from '../../../src/features/drills/consistency/history.ts'
import { watchErrors } from '../../../src/features/drills/consistency/watcher.ts'
import { type Bug, startRegisterServer } from './register-server.ts'

let checker: string

beforeAll(async () => {
  const { cache } = homeFolders(process.env, homedir)
  const { dir } = await obtain(linearizableRecipe(), await assetContext({ cache, report: silent }))
  checker = join(dir, 'linearizable')
}, 600_000)

async function examine(bug?: Bug, program = checker) {
  const server = await startRegisterServer(bug)
  onTestFinished(server.close)
  const options = { checker: program, pauseMs: 2, renewMs: [150] }
  const clients = await startConsistencyClients(server.target, 'test', options)
  await until(() => server.state.updates > 80, { timeoutMs: 20_000, everyMs: 20 })
  return { ...(await clients.stop([])).consistency, onReused: server.state.onReused }
}

test('a correct server passes, although its watches are renewed again and again', async () => {
  const found = await examine()

  expect(found).toMatchObject({ linearizable: 'yes', watches: { missed: [], outOfOrder: [], expired: 0 } })
  expect(found.watches.events).toBeGreaterThan(20)
  // Each of the two clients has to connect once.
  expect(found.onReused).toBe(found.requests.reused.sent - 2)
})

test('updates without an answer are failures, not violations', async () => {
  const found = await examine('silent')

  expect(found.requests.new.failed + found.requests.reused.failed).toBeGreaterThan(0)
  expect(found.linearizable).toBe('yes')
  expect(violationsOf(found)).toEqual([])
})

test.each(['stale-read', 'lost-update', 'ignores-version'] as const)(
  'porcupine catches the bug %s',
  async (bug) => {
    expect((await examine(bug)).linearizable).toBe('no')
  },
  30_000,
)

test('a missed event is caught', async () => {
  const found = await examine('drops-event')

  expect(found.watches.missed.length).toBeGreaterThan(0)
  expect(violationsOf(found)).toHaveLength(1)
}, 30_000)

test('an event that comes twice is caught', async () => {
  expect((await examine('repeats-event')).watches.outOfOrder.length).toBeGreaterThan(0)
})

test('a checker that does not work proves nothing', async () => {
  expect((await examine(undefined, '/bin/false')).linearizable).toBe('unknown')
})

/** `KIND EXPECTED>VALUE CALL-RETURN`, all on one register. */
const history = (...lines: string[]) =>
  lines.map((line, client) => {
    const [, kind, expected, value, callMs, returnMs] = /^(\w+) (\w*)>(\w*) (\d+)-(\d+)$/.exec(line)
    return {
      register: 'r',
      client,
      kind,
      expected,
      value,
      callMs: Number(callMs),
      returnMs: Number(returnMs),
    }
  })

test.each([
  ['yes', 'a read during a swap sees the old value', ['swap >a 0-10', 'read > 1-2']],
  ['no', 'a read after it does', ['swap >a 0-10', 'read > 11-12']],
  ['yes', 'a swap without an answer happens much later', ['unknown >a 0-1', 'read > 5-6', 'read >a 8-9']],
  ['no', 'a value goes back', ['unknown >a 0-1', 'read >a 5-6', 'read > 8-9']],
  ['no', 'a value is read before it is written', ['read >a 0-1', 'unknown >a 5-6']],
  ['no', 'a conflict has no cause', ['conflict >a 0-1', 'read > 2-3']],
  [
    'yes',
    'a swap that no read could see explains the last conflict',
    ['read > 0-1', 'unknown >a 2-3', 'conflict >b 4-5'],
  ],
  ['unknown', 'nothing was answered', ['unknown >a 0-1']],
])('%s: %s', async (expected, _, lines) => {
  expect(await checkHistory(checker, history(...lines))).toBe(expected)
})

test('a watch whose version expired is blamed for earlier writes, but not for later ones', () => {
  const expected = [...'abc'].map((write, index) => ({
    write,
    startedMs: 10 * index,
    endedMs: 10 * index + 5,
  }))

  expect(watchErrors({ events: [{ write: 'b', version: 2n }], expired: true }, expected).missed).toEqual([
    'a',
  ])
})

test('a checker that crashes gives the reason', async () => {
  expect(await examine(undefined, '/bin/false')).toMatchObject({
    linearizable: 'unknown',
    checkError: expect.stringContaining('exit code 1'),
  })
})
