import { expect, test } from 'vitest'
import { Ec2Error, type Instance } from '../../../src/clouds/aws/agent/ec2.ts'
import { livingMachines, withBackOff } from '../../../src/clouds/aws/agent/instance-provider.ts'
import type { Machine } from '../../../src/core/inventory.ts'

/** An EC2 whose list and whose answers about one instance can differ, and a clock. */
function lagging() {
  const listed = new Map<string, string>()
  const real = new Map<string, string>()
  let nowMs = 0
  let calls = 0
  const instance = (id: string, state: string): Instance => ({ state, machine: { id } as Machine })
  const api = {
    async instances(filter: { cluster: string } | { id: string }) {
      calls += 1
      if (!('id' in filter)) return [...listed].map(([id, state]) => instance(id, state))
      const state = real.get(filter.id)
      if (state) return [instance(filter.id, state)]
      throw new Ec2Error('DescribeInstances', 400, '<Error><Code>InvalidInstanceID.NotFound</Code></Error>')
    },
  }
  const { machines, hasEnded } = livingMachines(api, { cluster: 'c' }, () => nowMs)
  return {
    listed,
    real,
    pass: (ms: number) => {
      nowMs += ms
    },
    calls: () => calls,
    ids: async () => (await machines()).map(({ id }) => id),
    hasEnded,
  }
}

test('a machine that the list lacks stays until EC2 calls it terminated', async () => {
  const aws = lagging()
  aws.listed.set('i-1', 'running').set('i-2', 'running')
  aws.real.set('i-2', 'running')
  expect(await aws.ids()).toEqual(['i-1', 'i-2'])

  aws.listed.delete('i-2')
  aws.pass(60_000)
  expect(await aws.ids()).toEqual(['i-1', 'i-2'])

  aws.real.set('i-2', 'terminated')
  aws.pass(60_000)
  expect(await aws.ids()).toEqual(['i-1'])
})

test('one that is shutting down may still write: only "terminated" is an end', async () => {
  const aws = lagging()
  aws.real.set('i-1', 'shutting-down')
  expect(await aws.hasEnded('i-1')).toBe(false)

  aws.real.set('i-1', 'terminated')
  aws.pass(60_000)
  expect(await aws.hasEnded('i-1')).toBe(true)
})

test('one that EC2 does not know has ended only after a minute: it may be new', async () => {
  const aws = lagging()
  expect(await aws.hasEnded('i-1')).toBe(false)

  aws.pass(30_000)
  expect(await aws.hasEnded('i-1')).toBe(false)

  aws.pass(31_000)
  expect(await aws.hasEnded('i-1')).toBe(true)
})

test('EC2 is asked twice a minute once nothing changes, however often the agent asks', async () => {
  const aws = lagging()
  aws.listed.set('i-1', 'running')
  const runFor = async (seconds: number) => {
    const before = aws.calls()
    for (let second = 0; second < seconds; second += 1) {
      await aws.ids()
      aws.pass(1_000)
    }
    return aws.calls() - before
  }

  expect(await runFor(120)).toBeLessThan(15)
  expect(await runFor(600)).toBeLessThanOrEqual(20)
})

test('after a change the next answers are fresh again', async () => {
  let nowMs = 0
  let value = 'a'
  const ask = withBackOff(
    async () => value,
    { firstMs: 100, longestMs: 10_000 },
    () => nowMs,
  )
  for (; nowMs < 60_000; nowMs += 50) await ask()
  value = 'b'
  nowMs += 10_000
  expect(await ask()).toBe('b')

  value = 'c'
  nowMs += 100
  expect(await ask()).toBe('c')
})
