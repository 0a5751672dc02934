import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { toKubernetes } from '../../src/agent/events/publish.ts'
import { withEvent } from '../../src/agent/events/record.ts'

const event = (atMs: number, message: string, more = {}) => ({
  at: new Date(atMs).toISOString(),
  reason: 'EtcdMemberStarted',
  severity: 'normal',
  message,
  ...more,
})

test('a loop that repeats an action leaves one event in ten minutes', () => {
  const everySecond = Array.from({ length: 25 * 60 }, (_, second) => event(second * 1000, 'again'))

  expect(everySecond.reduce(withEvent, [])).toHaveLength(3)
})

test('the newest hundred are kept, and no two have the same time', () => {
  const atOnce = Array.from({ length: 100 }, (_, index) => event(0, `${index}`))

  const kept = [...atOnce, event(5_000, 'last')].reduce(withEvent, [])

  expect([kept.length, kept[0].message, kept.at(-1).message]).toEqual([100, '1', 'last'])
  expect(new Set(kept.map(({ at }) => at)).size).toBe(100)
})

test.each(['BackupTaken', 'BackupsEvicted'])('a week of %s does not push out a repair', (reason) => {
  const backups = Array.from({ length: 672 }, (_, n) => event((n + 1) * 900_000, 'b', { reason }))

  expect([event(0, 'repair'), ...backups].reduce(withEvent, [])[0].message).toBe('repair')
})

test('Kubernetes gets each event once, despite an outage and a restart of the agent', async () => {
  const objects = new Map()
  let isDown = false
  const api = async () => ({
    tryGet: async (path: string) => objects.get(path),
    async create(path: string, object) {
      const name = `${path}/${object.metadata.name}`
      if (isDown || objects.has(name)) throw new Error('refused')
      objects.set(name, object)
    },
  })
  const now = Date.now()
  const events = [
    event(now - 7_200_000, 'expired'),
    event(now - 60_000, 'own'),
    event(now, 'other', { node: 'w' }),
  ]
  const send = toKubernetes(api, 'm')

  await send(events.slice(0, 2))
  isDown = true
  await expect(send(events)).rejects.toThrow('refused')
  isDown = false
  await toKubernetes(api, 'm')(events)

  expect([...objects.values()].map(({ message, involvedObject }) => [message, involvedObject.name])).toEqual([
    ['own', 'm'],
    ['other', 'w'],
  ])
})

test('the page lists exactly the reasons of agents, with their types', () => {
  const read = (path: string) => readFileSync(join(import.meta.dirname, '../..', path), 'utf8')
  const pairs = (text: string, pattern: RegExp) => [...text.matchAll(pattern)].map((match) => match.slice(1))

  const inSource = pairs(read('src/agent/events/record.ts'), /^ {2}(\w+): '(normal|warning)',$/gm)

  expect(inSource.length).toBeGreaterThan(10)
  expect(pairs(read('docs/reference/events.md'), /^\| `(\w+)` \| (normal|warning) \|/gm)).toEqual(inSource)
})
