import { existsSync } from 'node:fs'
import { readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { identityOf } from '../../src/base/exec/process.ts'
import {
  balancerState,
  closeDeadSessions,
  drainTarget,
  ensureBalancer,
  setTargets,
  stopBalancer,
} from '../../src/clouds/local/network/balancer.ts'
import { queryHaproxy } from '../../src/kube/balancer/haproxy-admin.ts'
import {
  answers,
  ask,
  cluster,
  endpoint,
  folder,
  home,
  one,
  reaches,
  releaseAfter,
  servers,
  two,
  up,
  useHaproxy,
} from './support/haproxy.ts'
import { fakeApiserver } from './support/tls-server.ts'

describe.skipIf(process.getuid?.() !== 0)('a real HAProxy before two TLS servers', () => {
  useHaproxy()

  test('spreads connections, moves off a dead server and comes back gradually once it is ready', async () => {
    await ensureBalancer(home, cluster, [one, two])
    await up(['one', 'two'])

    expect(await answers(8)).toEqual(new Set(['one', 'two']))
    expect(servers[0]?.checked[0]).toBe(
      '/readyz?exclude=etcd-override-0&exclude=etcd-override-readiness-0&exclude=poststarthook/rbac/bootstrap-roles',
    )

    await servers[0]?.stop()
    const during = await answers(8)
    const gone = await up(['two'])

    expect(during).toEqual(new Set(['two']))
    expect(gone).toBeLessThan(1_000)

    const again = await fakeApiserver('one', one.address, 6443)
    servers[0] = again
    again.ready = false
    await sleep(700)
    expect(await answers(6)).toEqual(new Set(['two']))

    again.ready = true
    await up(['one', 'two'])
    const first = await Promise.all(Array.from({ length: 20 }, () => ask()))
    expect(first.filter((name) => name === 'one').length).toBeLessThan(7)
    await reaches('one')
  })

  test('changes its targets without a reload, without cutting a connection through another', async () => {
    await ensureBalancer(home, cluster, [one])
    await up(['one'])
    const before = await balancerState(home, cluster)
    const slow = ask('/slow', 10_000)

    await setTargets(home, cluster, [one, two])
    await up(['one', 'two'])
    const draining = ask('/slow', 3_000)
    await Promise.all([setTargets(home, cluster, [two]), releaseAfter(600)])

    expect(await slow).toBe('one')
    expect(['one', 'two']).toContain(await draining)
    expect(await answers(4)).toEqual(new Set(['two']))
    const after = await balancerState(home, cluster)
    expect(after?.targets).toEqual(['two'])
    expect(after?.process).toEqual(before?.process)
  })

  test('drains a target: new connections go elsewhere, the one in flight ends well', async () => {
    await ensureBalancer(home, cluster, [one])
    await up(['one'])
    const inFlight = ask('/slow', 10_000)
    await sleep(50)
    await setTargets(home, cluster, [one, two])
    await up(['one', 'two'])

    const [left] = await Promise.all([drainTarget(home, cluster, 'one', 2_000), releaseAfter(600)])

    expect(left).toBe(0)
    expect(await inFlight).toBe('one')
    expect(await answers(4)).toEqual(new Set(['two']))
    await setTargets(home, cluster, [one, two])
    await reaches('one')
    await reaches('two')
  })

  test('closes what still goes through a server that is not ready any more, and nothing else', async () => {
    await ensureBalancer(home, cluster, [one])
    await up(['one'])
    const stale = ask('/watch', 5_000).then(
      () => 'ended well',
      () => 'cut',
    )
    await sleep(50)
    await setTargets(home, cluster, [one, two])
    await up(['one', 'two'])
    const [first] = servers
    if (first) first.ready = false
    await up(['two'])
    const fresh = ask('/slow', 5_000)

    await sleep(1_100)
    await closeDeadSessions(home, cluster)
    await releaseAfter(0)

    expect(await stale).toBe('cut')
    expect(await fresh).toBe('two')

    // The patient checks may not have noticed it yet.
    const stats = await queryHaproxy(join(folder, 'local/clusters/try/balancer/root/run/admin.sock'), [
      'show stat',
    ])
    expect(stats).toMatch(/^apiservers-patient,a,.*,DOWN,/m)
  })

  test('is found again, is started once, keeps its files to itself and leaves nothing', async () => {
    await ensureBalancer(home, cluster, [one])
    const first = await balancerState(home, cluster)
    await ensureBalancer(home, cluster, [one, two])
    const second = await balancerState(home, cluster)

    expect(second?.process).toEqual(first?.process)
    expect(second?.targets).toEqual(['one', 'two'])
    const pid = first?.process.pid ?? 0
    expect(/^Uid:\s+65534\s/m.test(await readFile(`/proc/${pid}/status`, 'utf8'))).toBe(true)
    const dir = join(folder, 'local/clusters/try/balancer')
    expect((await stat(dir)).mode & 0o777).toBe(0o700)

    await stopBalancer(home, cluster)
    expect(await identityOf(pid)).toBeUndefined()
    expect(await balancerState(home, cluster)).toBeUndefined()
    expect(existsSync(dir)).toBe(false)
    await expect(setTargets(home, cluster, [])).rejects.toMatchObject({ code: 'balancer-not-running' })
  })

  test('one that another version started with another configuration is replaced', async () => {
    await ensureBalancer(home, cluster, [one])
    const first = await balancerState(home, cluster)
    const file = join(folder, 'local/clusters/try/balancer/root/etc/haproxy.cfg')
    await writeFile(file, (await readFile(file, 'utf8')).replace('maxconn 4000', 'maxconn 3000'))

    await ensureBalancer(home, cluster, [one, two])
    await up(['one', 'two'])

    expect((await balancerState(home, cluster))?.process).not.toEqual(first?.process)
    expect(await answers(4)).toEqual(new Set(['one', 'two']))
  })

  test('says why it did not start', async () => {
    const taken = await fakeApiserver('x', endpoint.address, endpoint.port)

    await expect(ensureBalancer(home, cluster, [])).rejects.toMatchObject({
      code: 'balancer-not-started',
      message: expect.stringMatching(/in use|bind/),
    })
    await taken.stop()
  })
})
