import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, afterEach, describe, expect, test } from 'vitest'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import type { CheckResult } from '../../../src/control-plane/checks/check.ts'
import { statusOf } from '../../../src/control-plane/checks/verdict.ts'
import type { Applications } from '../../../src/features/inspect/applications/outcome.ts'
import { kubectl } from '../../e2e/support/administrator.ts'
import {
  ensure,
  get,
  isReady,
  type KubeList,
  type Pod,
  remove,
  type Target,
  targetIn,
} from '../../e2e/support/client.ts'
import { bootAgain, hostBed } from '../../e2e/support/host-bed.ts'
import { runAt, type Said } from '../../e2e/support/operator.ts'
import { usesRealImages } from '../../e2e/support/real-images.ts'
import { loginUnits, restartHost } from '../../e2e/support/ssh-hosts.ts'
import { defined, eventually } from '../../e2e/support/wait.ts'
import { cephOn } from './ceph.ts'
import { loopDisks, minutes, rookCharts, rookImages } from './support.ts'

const workers = ['host-b', 'host-c', 'host-d']
const pools = '/apis/ceph.rook.io/v1/namespaces/rook-ceph/cephblockpools'

/** One master, and three workers with a monitor and an OSD each. Each case builds on the one before. */
describe.runIf(usesRealImages)('Rook on hosts', { timeout: 25 * minutes }, () => {
  const disks = loopDisks()
  // Hooks run in reverse order, so the hosts have stopped by then.
  afterAll(disks.remove)
  const bed = hostBed('abcd')
  const { host } = bed
  let target: Target
  const ceph = cephOn(
    () => host('a'),
    () => target,
  )

  async function start(...words: string[]): Promise<Said> {
    const beganMs = performance.now()
    const result = await runAt(bed.computer, words, { timeoutMs: 20 * minutes })
    const seconds = Math.round((performance.now() - beganMs) / 1000)
    console.log(`${words.join(' ')}: exit ${result.code} after ${seconds} s\n${result.said}`)
    return result
  }

  async function run(...words: string[]): Promise<string> {
    const { code, said } = await start(...words)
    expect(code, said).toBe(0)
    return said
  }

  const worker = (name: string) => host(name.slice(-1))

  const podsOf = async (daemon: string): Promise<Pod[]> =>
    (
      await get<KubeList<Pod>>(
        target,
        `/api/v1/namespaces/rook-ceph/pods?labelSelector=app%3Drook-ceph-${daemon}`,
      )
    ).items

  const untilReady = (daemon: string, timeoutMs: number): Promise<void> =>
    eventually(
      `each worker has a ready ${daemon}`,
      timeoutMs,
      async () => {
        const ready = (await podsOf(daemon)).filter(isReady)
        expect(ready.map(({ spec }) => spec.nodeName).sort()).toEqual(workers)
      },
      3_000,
    )

  async function cephCheck(): Promise<string> {
    const { out } = await bed.start(['validate', 'cluster', 'farm', '--quick', '--output=json'])
    const { checks }: { checks: CheckResult[] } = JSON.parse(out)
    const check = defined(
      checks.find(({ name }) => name === 'ceph'),
      'check',
    )
    console.log(JSON.stringify(check))
    return statusOf(check)
  }

  /** The nodes whose loss stops the monitors and the OSDs, according to `inspect`. */
  async function predictedStops(): Promise<Record<string, string[] | 'down'>> {
    const kubeconfig = `--kubeconfig=${join(bed.computer, 'admin.conf')}`
    await start('inspect', kubeconfig, '--namespace=rook-ceph', '--all')
    const { out } = await bed.start(['inspect', kubeconfig, '--namespace=rook-ceph', '--output=json'])
    const { atRisk }: Applications = JSON.parse(out).applications
    // No daemon counts alone, and Rook's budgets are not the user's to change.
    expect(atRisk.map(({ name }) => name).filter((name) => /-(mgr|mon-|osd-)/.test(name))).toEqual([])
    expect(out).not.toContain('blocks every drain')
    return Object.fromEntries(
      ['mon', 'osd'].map((daemon) => {
        const { down, outages = [] } =
          atRisk.find(({ name }) => name === `rook-ceph/rook-ceph-${daemon}`) ?? {}
        return [daemon, down ? 'down' : outages.map(({ name }) => name).sort()]
      }),
    )
  }

  /** The same according to Ceph, among these nodes. */
  async function actualStops(nodes: readonly string[]): Promise<Record<string, string[]>> {
    const stops = { mon: [], osd: [] }
    for (const daemon of ['mon', 'osd'])
      for (const { metadata, spec } of await podsOf(daemon))
        if (nodes.includes(spec.nodeName) && !(await ceph.mayStop(daemon, metadata.labels[daemon])))
          stops[daemon] = [...stops[daemon], spec.nodeName].sort()
    return stops
  }

  afterEach(async ({ task }) => {
    if (task.result?.state !== 'fail') return
    for (const words of [
      ['get', 'nodes,pods,poddisruptionbudgets,cephclusters', '--output=wide'],
      ['logs', 'deployment/rook-ceph-operator', '--tail=60'],
      ['logs', '--selector=app=rook-ceph-osd-prepare', '--tail=20'],
    ])
      console.log(await kubectl(host('a'), '--namespace=rook-ceph', ...words).catch(String))
    console.log(await ceph.run(['ceph', 'health', 'detail']).catch(String))
  })

  async function signIn(): Promise<void> {
    const kubeconfig = (await host('a').host.readFile('/etc/kubernetes/admin.conf')).replace(
      /server: .*/,
      `server: https://${host('a').address}:6443`,
    )
    await writeFile(join(bed.computer, 'admin.conf'), kubeconfig, { mode: 0o600 })
    target = targetIn(kubeconfig)
  }

  test('the preset installs Ceph on the listed disks, and the cluster is valid', async () => {
    const hosts = bed.hosts.map(({ name, ssh }, at) => ({ name, role: at < 1 ? 'master' : 'node', ...ssh }))
    const addons = { storage: false, metricsServer: false }
    await run('create', '-f', await bed.declare({ hosts, addons }), '--accept-new-host-keys')
    await run('update', 'cluster', 'farm', '--yes')
    await signIn()
    await run('load', 'image', rookImages(), '--name=farm')
    const devices = new Map<string, string>()
    for (const name of workers) devices.set(name, await disks.attach(worker(name)))
    const [{ cluster }] = JSON.parse(await bed.run(['get', 'cluster', 'farm', '--output=json']))
    const spec = { ...cluster.spec, addons: { ...addons, rook: true }, charts: rookCharts(devices) }

    await run('replace', '-f', await bed.declare(spec))
    await run('update', 'cluster', 'farm', '--yes')
    await run('validate', 'cluster', 'farm', '--quick', '--wait=12m')

    for (const daemon of ['mon', 'osd']) await untilReady(daemon, 3 * minutes)
    // The manager adds a pool of its own once there are enough OSDs.
    await eventually(
      'Ceph has its pools',
      3 * minutes,
      async () => expect((await ceph.ask('osd', 'pool', 'ls')).sort()).toEqual(['.mgr', 'coded', 'objects']),
      5_000,
    )
    await ceph.untilClean()
    await ceph.writeObjects(20)
    await ceph.expectAllObjects()
    expect(JSON.parse(await bed.run(['update', 'cluster', 'farm', '--output=json'])).steps).toEqual([])
  })

  test('`inspect` and the plans agree with Ceph about what each worker holds', async () => {
    const removal = async (): Promise<string> => {
      const { code, said } = await start('host', 'reset', 'host-d', '--yes')
      expect(code, said).toBe(2)
      return said
    }
    const [monitor, osd] = await Promise.all(
      ['mon', 'osd'].map(async (daemon) => {
        const pod = (await podsOf(daemon)).find(({ spec }) => spec.nodeName === 'host-d')
        return `rook-ceph-${daemon}-${pod.metadata.labels[daemon]}`
      }),
    )

    expect(await actualStops(workers)).toEqual({ mon: [], osd: [] })
    expect(await predictedStops()).toEqual({ mon: [], osd: [] })
    expect(await removal()).toMatch(
      new RegExp(`loses the Ceph monitor ${monitor}; the Ceph OSD ${osd}\\.?$`, 'm'),
    )
    expect(await run('host', 'reboot', ...workers)).not.toContain('emptyDir')

    const single = { replicated: { size: 1, requireSafeReplicaSize: false } }
    await ensure(target, pools, {
      apiVersion: 'ceph.rook.io/v1',
      kind: 'CephBlockPool',
      metadata: { name: 'single' },
      spec: { ...single, parameters: { pg_num: '32' } },
    })
    await eventually(
      'every OSD has data without a copy',
      4 * minutes,
      async () => {
        expect(await ceph.ask('osd', 'pool', 'get', 'single', 'size')).toMatchObject({ size: 1 })
        expect(await ceph.flaws()).toEqual([])
        expect(await actualStops(workers)).toEqual({ mon: [], osd: workers })
      },
      5_000,
    )

    expect(await predictedStops()).toEqual({ mon: [], osd: workers })
    expect(await removal()).toMatch(/no other node can rebuild in CephBlockPool rook-ceph\/single\.?$/m)

    await remove(target, `${pools}/single`)
    await eventually(
      'the pool is gone',
      4 * minutes,
      async () => expect(await ceph.ask('osd', 'pool', 'ls')).not.toContain('single'),
      5_000,
    )
  })

  test('no other worker is taken down after one is killed, although its last report was healthy', async () => {
    await ceph.untilClean()
    const [operator] = await podsOf('operator')
    const victim = operator.spec.nodeName
    const others = workers.filter((name) => name !== victim)
    let refusal: Said

    const steps = await ceph.watchSteps(async () => {
      await killMachine(bed.home, worker(victim).machine)
      refusal = await start('host', 'reboot', others[0], '--drain-timeout=4m', '--yes')
    })

    expect(steps).toEqual([])
    expect([refusal.code, refusal.said]).toEqual([3, expect.stringContaining('PG_DEGRADED')])
    expect(await cephCheck()).toBe('warning')
    expect(await actualStops(others)).toEqual({ mon: others, osd: others })
    expect(await predictedStops()).toEqual({ mon: others, osd: others })
    const removal = await start('host', 'reset', others[0], '--yes')
    expect.soft(removal).toMatchObject({
      code: 2,
      said: expect.stringMatching(/quorum of the Ceph cluster in rook-ceph.*CephBlockPool rook-ceph\/coded/),
    })
    await ceph.writeObjects(10)
    await ceph.expectAllObjects()

    // For the next case: the worker returns, but does not get the objects that it has missed.
    await ceph.run(['ceph', 'osd', 'set', 'norecover'])
    await restartHost(bed.home, worker(victim), loginUnits)
    for (const daemon of ['mon', 'osd']) await untilReady(daemon, 6 * minutes)
  })

  describe('a rolling reboot', () => {
    const reboots = bootAgain(bed)

    test('starts each step only once Ceph has recovered, even if all its pods are ready', async () => {
      expect((await ceph.flaws()).join()).toContain('degraded')
      // Longer than Holdfast would need for a healthy Ceph.
      const recoverLater = () =>
        sleep(2.5 * minutes).then(() => ceph.run(['ceph', 'osd', 'unset', 'norecover']))

      const steps = await ceph.watchSteps(() =>
        Promise.all([run('host', 'reboot', ...workers, '--yes'), recoverLater()]),
      )

      expect(steps).toEqual(reboots.map((node) => ({ node, flaws: [] })))
      expect(reboots.toSorted()).toEqual(workers)
      await ceph.untilClean()
      await ceph.expectAllObjects()
      await run('validate', 'cluster', 'farm', '--quick', '--wait=3m')
    })
  })

  test('a worker is drained and removed with its disk, and the others keep every object', async () => {
    const others = ['host-b', 'host-c']

    const steps = await ceph.watchSteps(() => run('host', 'reset', 'host-d', '--delete-data', '--yes'))

    expect(steps).toEqual([{ node: 'host-d', flaws: [] }])
    await ceph.expectAllObjects()
    await eventually(
      '`validate` warns',
      3 * minutes,
      async () => expect(await cephCheck()).toBe('warning'),
      15_000,
    )
    expect(await actualStops(others)).toEqual({ mon: others, osd: others })
    expect(await predictedStops()).toEqual({ mon: others, osd: others })
  })
})
