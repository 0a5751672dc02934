import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { statusOf } from '../../src/control-plane/checks/verdict.ts'
import { longTimeouts, shortTimeouts } from '../../src/kube/smoke-test/smoke-test.ts'
import { guardSteps } from '../../src/operations/baseline/for-plan.ts'
import { checkCeph } from '../../src/operations/ceph/check.ts'
import { cephWait, openCephGate } from '../../src/operations/ceph/gate.ts'
import { runSteps } from '../../src/operations/run-steps.ts'
import { cephCluster, created, osdLabels, progressing } from '../core/ceph/rook.ts'
import reported from '../core/ceph/testdata/reported.json' with { type: 'json' }
import { standInApi } from '../kube/smoke-test/stand-in-api.ts'
import { declare, testOperation } from './support.ts'

const limits = [shortTimeouts, longTimeouts, cephWait]
const usual = structuredClone(limits)
beforeEach(() => {
  for (const one of [shortTimeouts, longTimeouts]) Object.assign(one, { startMs: 200, connectMs: 200 })
  Object.assign(cephWait, { settleMs: 0, everyMs: 5, minTimeoutMs: 0 })
})
afterEach(() => {
  for (const [at, one] of limits.entries()) Object.assign(one, usual[at])
})

const clusters = '/apis/ceph.rook.io/v1/cephclusters'
const id = 'rook-ceph/CephCluster/main'
const disabled = { healthCheck: { daemonHealth: { status: { disabled: true } } } }

/** Nodes a, b and c with an OSD each. `rook.report` gives the CephCluster for each request; by default a new report. */
async function withRook({ isDeclared = false } = {}) {
  const { api, world, caPem } = await standInApi()
  const { operation, events, remove } = testOperation()
  onTestFinished(remove)
  const declaration = declare()
  declaration.cluster.spec.addons.rook = isDeclared
  const administrator = async () => ({ server: api.server, caPem })
  const cluster = { name: 'try', declaration, controlPlane: async () => ({ administrator }) }
  let reads = 0
  const rook = {
    codes: '',
    spec: {},
    status: undefined as number | undefined,
    // The operator's clock is far behind.
    report: () => cephCluster(rook.codes, { atMs: 60_000 * reads, spec: rook.spec }),
  }
  world.refuse = (request) => {
    if (request !== `GET ${clusters}`) return undefined
    reads += 1
    world.objects.set(`${clusters}/main`, rook.report())
    return rook.status ? [rook.status, 'no'] : undefined
  }
  const osdPath = (host: string) => `/api/v1/namespaces/rook-ceph/pods/osd-${host}`
  const placeOsd = (host: string, nodeName: string | undefined) =>
    world.objects.set(osdPath(host), {
      metadata: { name: `osd-${host}`, namespace: 'rook-ceph', labels: osdLabels(host) },
      spec: { nodeName, containers: [] },
    })
  for (const host of 'abc') placeOsd(host, host)

  async function run(
    steps: object[],
    { act = (_drain) => {}, comparison = {}, waitMs = 200, ...change } = {},
  ) {
    const own = { ...operation, comparison }
    const settings = { drain: { timeoutMs: waitMs }, timeoutMs: 0, ...change }
    const { guard, drain } = guardSteps(own, cluster, steps, settings)
    const done = []
    const apply = async ({ where }) => {
      await act(drain)
      done.push(where)
    }
    const error = await runSteps(own, steps, apply, { guard }).catch((thrown) => thrown)
    return { done, error }
  }
  const removeOsds = () => [...'abc'].map((host) => world.objects.delete(osdPath(host)))
  return { operation, cluster, world, events, rook, placeOsd, removeOsds, run }
}

const reboot = (node: string, more = {}) => ({ action: 'reboot-host', where: node, nodes: [node], ...more })
const patient = { waitMs: 60_000 }

describe('a step that takes a node down', () => {
  test.each([
    reboot('a'),
    { action: 'upgrade-node', where: 'a', nodes: ['a'] },
    { action: 'remove-host', where: 'a', nodes: ['a'] },
    { action: 'replace-machine', where: 'a', machine: 'a' },
    { action: 'terminate-machine', where: 'a', machine: 'a' },
    { action: 'remove-member', where: 'a', machine: 'a' },
    { action: 'set-group', where: 'nodes', group: { name: 'nodes', size: 2 }, removes: ['a'] },
    { action: 'delete-group', where: 'nodes', group: 'nodes', removes: ['a'] },
  ])('does not start while data is degraded: $action', async (step) => {
    const { rook, run } = await withRook()
    rook.codes = 'PG_DEGRADED'

    const { done, error } = await run([step])

    expect(done).toEqual([])
    expect(error).toMatchObject({ code: 'storage-degraded', exitCode: 3 })
    expect(error.message).toContain('33.333%')
    expect(error.remedy).toContain(`--accept-outage ${id}`)
  })

  test.each(['OSD_DOWN', 'OSD_HOST_DOWN', 'MON_DOWN', 'MGR_DOWN', 'PG_AVAILABILITY', 'OSD_FULL', 'error'])(
    'does not start with %s',
    async (code) => {
      const { rook, run } = await withRook()
      rook.codes = code

      expect(await run([reboot('a')])).toMatchObject({ done: [], error: { code: 'storage-degraded' } })
    },
  )

  test.each([
    ['a killed host', 'PG_DEGRADED'],
    ['a failed module', 'MGR_MODULE_ERROR'],
  ])('names only the cause in a real report of %s, and shows the wait as failed', async (name, code) => {
    const { rook, run, events } = await withRook()
    rook.report = () => reported[name]

    const { error } = await run([reboot('a')])

    expect(error.message).toContain(code)
    expect(error.message).not.toContain('AUTH_INSECURE')
    expect(events.findLast((event) => event.id === 'ceph').type).toBe('step-failed')
  })

  test('starts despite ordinary warnings and a reconciliation', async () => {
    const { rook, run } = await withRook()
    let atMs = 0
    const conditions = [created, progressing('True')]
    rook.report = () =>
      cephCluster('OSD_NEARFULL OSDMAP_FLAGS MON_DISK_LOW', { atMs: ++atMs * 1000, conditions })

    expect(await run([reboot('a'), reboot('b')], patient)).toEqual({ done: ['a', 'b'], error: undefined })
  })

  test('waits until Ceph has recovered from the previous step, and shows why', async () => {
    const { rook, run, events } = await withRook()
    const fresh = rook.report
    const pending = []
    rook.report = () => pending.shift() ?? fresh()
    const unreadAtStart = []
    const act = () => {
      unreadAtStart.push(pending.length)
      // The healthy report from before the step is still there at first.
      const outdated = fresh()
      pending.push(outdated, outdated, cephCluster('OSD_DOWN'), cephCluster('PG_DEGRADED'))
    }

    expect(await run([reboot('a'), reboot('b')], { act, ...patient })).toMatchObject({ done: ['a', 'b'] })

    expect(unreadAtStart).toEqual([0, 0])
    expect(events.some(({ detail }) => detail?.includes('PG_DEGRADED'))).toBe(true)
  })

  test('does not trust a healthy report that is no longer updated', async () => {
    const { rook, run } = await withRook()
    const last = cephCluster()
    rook.report = () => last

    expect(await run([reboot('a')])).toMatchObject({ done: [], error: { code: 'storage-degraded' } })
  })

  test('does not trust new reports until Ceph has had time to notice the previous step', async () => {
    const { run } = await withRook()
    cephWait.settleMs = 60_000

    expect(await run([reboot('a')])).toMatchObject({ done: [], error: { code: 'storage-degraded' } })
  })

  test('does not start if Ceph cannot be read, unless Rook is not installed', async () => {
    const { rook, run } = await withRook()

    rook.status = 403
    expect(await run([reboot('a')])).toMatchObject({ done: [], error: { code: 'storage-degraded' } })
    rook.status = 404
    expect(await run([reboot('a')])).toMatchObject({ done: ['a'] })
  })

  test('may repair an unhealthy machine while the API cannot be read', async () => {
    const { rook, run } = await withRook({ isDeclared: true })
    rook.status = 403

    expect(await run([reboot('a')], { broken: ['a'] })).toMatchObject({ done: ['a'] })
  })

  test('stops at once if Rook does not report, or nothing keeps two hosts from going together', async () => {
    const { rook, run } = await withRook()
    const together = [reboot('a'), reboot('b', { beside: true })]

    expect((await run(together, patient)).done).toEqual(['a', 'b'])
    rook.spec = { disruptionManagement: {} }
    expect((await run(together, patient)).error.remedy).toContain('managePodBudgets')
    rook.spec = disabled
    expect((await run([reboot('a')], patient)).error.message).toContain('disabled')
  })

  test('resumes on a node that is already drained or down, but takes no other', async () => {
    const { rook, run, world, placeOsd } = await withRook()
    rook.codes = 'OSD_DOWN PG_DEGRADED'
    world.nodes[0].spec = { unschedulable: true }

    expect((await run([reboot('a')])).done).toEqual([])
    placeOsd('a', undefined)
    world.nodes[1].status.conditions[0].status = 'Unknown'
    const { done, error } = await run(
      [...'abc'].map((node) => reboot(node)),
      { isRepair: true },
    )

    expect([done, error.code]).toEqual([['a', 'b'], 'storage-degraded'])
  })

  test.each([
    { action: 'remove-host', where: 'a', nodes: ['a'] },
    { action: 'replace-machine', where: 'a', machine: 'a' },
    { action: 'set-group', where: 'a', group: { name: 'nodes', size: 2 }, removes: ['a'] },
  ])('keeps a drained node whose disks Ceph may need to serve its data: $action', async (step) => {
    const { rook, run, world, placeOsd } = await withRook()
    world.nodes[0].spec = { unschedulable: true }
    placeOsd('a', undefined)
    const repair = { isRepair: true }

    for (const codes of ['OSD_DOWN PG_DEGRADED PG_AVAILABILITY', 'error']) {
      rook.codes = codes
      expect(await run([step], repair)).toMatchObject({ done: [], error: { code: 'storage-degraded' } })
      expect((await run([reboot('a')], repair)).done).toEqual(['a'])
    }
    rook.codes = 'OSD_DOWN PG_DEGRADED'
    expect((await run([step], { ...repair, ...patient })).done).toEqual(['a'])
    rook.codes = 'PG_AVAILABILITY'
    world.nodes[0].status.conditions[0].status = 'Unknown'
    expect((await run([step], repair)).done).toEqual(['a'])
  })

  test('is not held up by a cluster that is accepted, external or without OSDs', async () => {
    const { rook, run, removeOsds, events } = await withRook()
    rook.codes = 'PG_AVAILABILITY'

    expect((await run([reboot('a')], { comparison: { acceptedOutages: [id] } })).done).toEqual(['a'])
    expect(events.filter(({ message }) => message?.includes('--accept-outage'))).toEqual([])
    rook.spec = { external: { enable: true } }
    expect((await run([reboot('a')])).done).toEqual(['a'])
    rook.spec = {}
    removeOsds()
    expect((await run([reboot('a')])).done).toEqual(['a'])
  })
})

test('a drain that its step does not announce waits too, and other steps do not', async () => {
  const { rook, run } = await withRook()
  rook.codes = 'PG_DEGRADED'
  const configure = { action: 'configure-host', where: 'a', nodes: ['a'] }

  expect((await run([configure])).done).toEqual(['a'])
  const { error } = await run([configure], { act: (drain) => drain.beforeDrain('b', () => {}) })
  expect(error.code).toBe('storage-degraded')
})

test('a drill, which has no victim yet, gets the obstacle', async () => {
  const { rook, operation, cluster } = await withRook()
  const { obstacle } = openCephGate(operation, () => cluster)

  expect(await obstacle({})).toBeUndefined()
  rook.codes = 'PG_DEGRADED'
  expect((await obstacle({ timeoutMs: 0 })).reason).toContain('PG_DEGRADED')
})

describe('validate', () => {
  const hourAgoMs = Date.now() - 3_600_000

  test.each([
    ['healthy', cephCluster(), 'passed'],
    ['ordinary warnings', cephCluster('OSD_NEARFULL MON_DISK_LOW'), 'passed'],
    ['a reconciliation', cephCluster('', { conditions: [created, progressing('True')] }), 'passed'],
    ['degraded data', cephCluster('OSD_DOWN PG_DEGRADED'), 'warning'],
    ['a monitor that is down', cephCluster('MON_DOWN'), 'warning'],
    ['unavailable data', cephCluster('PG_AVAILABILITY PG_DEGRADED'), 'failed'],
    ['an error beside degraded data', cephCluster('OSD_FULL PG_DEGRADED'), 'failed'],
    ['damaged data', cephCluster('PG_DAMAGED'), 'failed'],
    ['no quorum', cephCluster('error'), 'failed'],
    ['a stale report', cephCluster('', { atMs: hourAgoMs }), 'failed'],
    [
      'a long interval',
      cephCluster('', {
        atMs: hourAgoMs,
        spec: { healthCheck: { daemonHealth: { status: { interval: '1h0m0s' } } } },
      }),
      'passed',
    ],
    ['no reports', cephCluster('', { spec: disabled }), 'not-checked'],
    ['its creation', cephCluster('', { conditions: [progressing('True')] }), 'failed'],
    ['a failed reconciliation', cephCluster('', { conditions: [created, progressing('False')] }), 'failed'],
    ['no status', { ...cephCluster(), status: undefined }, 'failed'],
  ])('with %s', async (_, object, status) => {
    const { rook, cluster } = await withRook()
    rook.report = () => object

    expect((await checkCeph(cluster)).map(statusOf)).toEqual([status])
  })

  test.each([
    [false, []],
    [true, ['failed']],
  ])('without Rook, where it is declared: %s', async (isDeclared, statuses) => {
    const { rook, cluster } = await withRook({ isDeclared })
    rook.status = 404

    expect((await checkCeph(cluster)).map(statusOf)).toEqual(statuses)
  })
})
