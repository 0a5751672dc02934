import { expect, onTestFinished, test } from 'vitest'
import { componentNames, stoppedBy } from '../../src/core/quorum/components.ts'
import { writeFirst } from '../../src/operations/cluster/create.ts'
import { changeComponents } from '../../src/operations/components/component.ts'
import { listEvents } from '../../src/operations/events/events.ts'
import { declare, testOperation } from './support.ts'

/** Three masters whose components follow their markers at once. etcd is ready while two members run. */
async function threeMasters(stopped: Record<string, string[]> = {}) {
  const given = testOperation()
  onTestFinished(given.remove)
  await writeFirst(given.operation, declare())
  const marks = new Map(['a', 'b', 'c'].map((id) => [id, new Set(stopped[id])]))
  const runs = (id, name) =>
    !stoppedBy(new Map([...marks.get(id)].map((one) => [one, 'stop']))).includes(name)
  const hasQuorum = (name) => [...marks.keys()].filter((id) => runs(id, name)).length >= 2
  const state = { hangs: false }

  async function probe(id, { components, until }) {
    if (until && state.hangs) await new Promise(() => {})
    return components.map(({ name, isUnit }) => {
      const ready = runs(id, name) && (isUnit || hasQuorum(name === 'etcd-events' ? name : 'etcd-main'))
      const isSo = until?.state === 'ended' || ready || until?.running?.includes(name)
      return {
        ...{ name, ready, members: 3, pid: runs(id, name) ? 1 : undefined, ms: isSo ? 0 : undefined },
        stoppedAt: marks.get(id).has(name) ? '2020-01-01T00:00:00Z' : undefined,
      }
    })
  }
  const host = async (id) => ({
    async run([, ...words]) {
      if (words.includes('/opt/holdfast/node'))
        return { stdout: JSON.stringify(await probe(id, JSON.parse(words.at(-1)))) }
      const [unmark = '', mark = ''] = words.slice(4)
      for (const name of unmark.split(' ')) marks.get(id).delete(name)
      for (const name of mark.split(' ').filter(Boolean)) marks.get(id).add(name)
      return { stdout: '' }
    },
  })
  const masters = [...marks.keys()].map((id) => ({ id, role: 'master' }))
  const agents = { masterComponents: componentNames, agentHost: host, followMarks: async () => {} }
  const change = (action, name, on) =>
    changeComponents(
      given.operation,
      { cloud: { host }, agents, cluster: 'try', masters, chosen: masters.filter(({ id }) => id === on) },
      action,
      { names: [name], force: false, rolling: false },
    )
  const warnings = () => given.events.filter(({ type }) => type === 'warning').map(({ message }) => message)
  return { ...given, change, marks, state, warnings }
}

const main = ['etcd-main']

test('the last member that runs is not stopped, although it is not ready', async () => {
  const { change, marks } = await threeMasters({ b: main, c: main })

  await expect(change('stop', 'etcd-main', 'a')).rejects.toMatchObject({ code: 'component-needed' })

  expect(marks.get('a').size).toBe(0)
})

test('members start one by one, although the first has no quorum', async () => {
  const { change } = await threeMasters({ a: main, b: main, c: main })

  expect(await change('start', 'etcd-main', 'a')).toMatchObject([
    { component: 'etcd-main', state: 'running' },
  ])
  expect((await change('start', 'etcd-main', 'b')).map(({ state }) => state)).toEqual(Array(4).fill('ready'))
})

test('the wait for a start can be interrupted', async () => {
  const { change, state, stop, marks } = await threeMasters({ a: main })
  state.hangs = true

  const started = change('start', 'etcd-main', 'a')
  await expect.poll(() => marks.get('a').size).toBe(0)
  stop.abort()

  await expect(started).rejects.toMatchObject({ code: 'interrupted' })
})

test('only the stop of the last scheduler says what follows', async () => {
  const { change, warnings } = await threeMasters()

  for (const on of ['a', 'b']) await change('stop', 'kube-scheduler', on)
  expect(warnings()).toEqual([])

  await change('stop', 'kube-scheduler', 'c')
  expect(warnings()).toEqual([expect.stringContaining('scheduled')])
})

test('each change is an event, and a refusal is none', async () => {
  const { change, operation } = await threeMasters()

  await change('stop', 'etcd-main', 'a')
  await expect(change('stop', 'etcd-main', 'b')).rejects.toThrow('quorum')
  await change('start', 'etcd-main', 'a')

  expect((await listEvents(operation, 'try')).filter(({ machine }) => machine)).toMatchObject([
    { source: 'operator', reason: 'StopComponent', machine: 'a' },
    { source: 'operator', reason: 'StartComponent', machine: 'a' },
  ])
})
