import { describe, expect, test } from 'vitest'
import { mirrorPods } from '../../../src/control-plane/checks/controller-leases.ts'
import { apiserversWrite, controllersLead } from '../../../src/control-plane/checks/renewals.ts'
import { statusOf } from '../../../src/control-plane/checks/verdict.ts'
import { contextOf, healthy } from './support.ts'

/** How each holder renews its Lease. */
const times = {
  renewing: () => new Date().toISOString(),
  'renewing with a wrong clock': () => new Date(Date.now() - 3_600_000).toISOString(),
  hung: () => '2020-01-01T00:00:00Z',
}

const lease = (name: string, how: keyof typeof times, holderIdentity = 'a_1') => ({
  metadata: { name, labels: { 'kubernetes.io/hostname': name } },
  spec: { holderIdentity, renewTime: times[how]() },
})

describe.concurrent('a process that runs does not therefore work', () => {
  test.each([
    ['is renewing', () => [lease('s', 'renewing')], 'passed'],
    ['has a wrong clock', () => [lease('s', 'renewing with a wrong clock')], 'passed'],
    ['hangs', () => [lease('s', 'hung')], 'failed'],
    ['has released its Lease', () => [lease('s', 'renewing', '')], 'failed'],
    ['has never had a Lease', () => [], 'failed'],
  ])('the scheduler %s', async (_, leases, status) => {
    const currentObjects = async (path: string) =>
      path.endsWith('kube-scheduler') ? leases() : [lease('c', 'renewing')]

    const found = await controllersLead.run({ ...contextOf(healthy()), currentObjects } as never)

    expect([statusOf(found), found.reason]).toEqual([status, expect.stringContaining('kube-scheduler')])
  })

  test('a controller that is configured to renew its Lease rarely is active in between', async () => {
    const pod = {
      metadata: { labels: { component: 'kube-scheduler' } },
      spec: { containers: [{ command: ['kube-scheduler', '--leader-elect-retry-period=1m30s'] }] },
    }
    const rare = { spec: { holderIdentity: 'a_1', renewTime: new Date(Date.now() - 60_000).toISOString() } }

    const found = await controllersLead.run({
      ...contextOf({ ...healthy(), objects: { [mirrorPods]: [pod] } }),
      currentObjects: async (path: string) => [
        path.endsWith('kube-scheduler') ? rare : lease('c', 'renewing'),
      ],
    } as never)

    expect(statusOf(found)).toBe('passed')
  })

  test('a controller without leader election is not checked', async () => {
    const pod = {
      metadata: { labels: { component: 'kube-scheduler' } },
      spec: { containers: [{ command: ['kube-scheduler', '--leader-elect=false'] }] },
      status: { conditions: [{ type: 'Ready', status: 'True' }] },
    }
    const context = contextOf({ ...healthy(), objects: { [mirrorPods]: [pod] } })

    const found = await controllersLead.run({
      ...context,
      currentObjects: async () => [lease('c', 'renewing')],
    } as never)

    expect(statusOf(found)).toBe('not-checked')
  })

  test.each([
    ['share a hostname', 'aaa', 'not-checked', /share a hostname/],
    ['share a hostname, and none writes', 'ccc', 'failed', /cannot renew/],
    ['have their own hostnames, but only one has a Lease', 'ade', 'failed', /^2 of 3/],
  ])('masters that %s', { timeout: 30_000 }, async (_, hostnames, status, reason) => {
    const ids = ['x', 'y', 'z']

    const found = await apiserversWrite.run({
      currentObjects: async () => [hostnames[0] === 'a' ? lease('a', 'renewing') : lease('c', 'hung')],
      readyApiservers: async () => ids,
      inventory: async () => ({ machines: ids.map((id) => ({ id })) }),
      host: async ({ id }) => ({ run: async () => ({ stdout: `${hostnames[ids.indexOf(id)]}\n` }) }),
    } as never)

    expect([statusOf(found), found.reason]).toEqual([status, expect.stringMatching(reason)])
  })

  test.each([
    ['all write, and a former master has left its Lease', ['a', 'b'], 'passed', /^2 apiservers/],
    ['one is ready, but cannot write', ['a', 'b', 'c'], 'failed', /^1 of 3 .*\(c\)/],
    ['one that is not ready writes, but a ready one cannot', ['a', 'c'], 'failed', /^1 of 2 .*\(c\)/],
    ['their host names are not their node names', ['x', 'y'], 'passed', /^2 apiservers/],
    ['none is ready', [], 'not-checked', /no apiserver/],
  ])('apiservers: %s', { timeout: 30_000 }, async (_, ready, status, reason) => {
    const currentObjects = async () => [
      lease('a', 'renewing'),
      lease('b', 'renewing with a wrong clock'),
      lease('c', 'hung'),
    ]

    const found = await apiserversWrite.run({
      ...contextOf(healthy()),
      currentObjects,
      readyApiservers: async () => ready,
    } as never)

    expect([statusOf(found), found.reason]).toEqual([status, expect.stringMatching(reason)])
  })
})
