import { expect, test } from 'vitest'
import { isDue } from '../../../src/agent/duties/keep-backups.ts'
import { type Backup, parseBackup } from '../../../src/state/backups/backup.ts'
import { expiredBackups } from '../../../src/state/backups/retention.ts'
import { sampleBackup } from './sample.ts'

const now = Date.parse('2026-12-17T19:30:00Z')
const minuteMs = 60_000

const backup = (minutesAgo: number, change: Partial<Backup> = {}): Backup =>
  sampleBackup(new Date(now - minutesAgo * minuteMs), change)

test('of two months of backups the newest of each hour, day and week stay', () => {
  const quarters = Array.from({ length: 60 * 96 }, (_, index) => backup(index * 15))

  const expired = new Set(expiredBackups(quarters, now))
  const kept = quarters.filter((one) => !expired.has(one))

  expect(kept.slice(0, 9)).toEqual(quarters.slice(0, 9))
  expect(kept.length).toBeGreaterThan(30)
  expect(kept.length).toBeLessThanOrEqual(6 + 24 + 7 + 4)
  const ages = kept.map(({ takenAt }) => (now - Date.parse(takenAt)) / (60 * minuteMs))
  expect(ages.filter((hours) => hours < 24).length).toBe(6 + 24)
  expect(Math.max(...ages)).toBeGreaterThan(14 * 24)
  // Removing is stable: what stays now stays when it is looked at again.
  expect(expiredBackups(kept, now)).toEqual([])
})

test('what an operator asked for stays, and so does the newest of each etcd and cluster', () => {
  const byHand = backup(200 * 1440, { manual: true })
  const events = backup(300 * 1440, { etcd: 'events' })
  const formerCluster = backup(400 * 1440, { uuid: '00000000-8f4b-4a2b-9a51-0d7f6f2d1c00' })
  const older = backup(196)

  expect(expiredBackups([backup(181), older, byHand, events, formerCluster], now)).toEqual([older])
})

test('a shorter retention does not apply to earlier backups, which expire as they would have', () => {
  const [long, short] = [14, 2].map((daily) => ({ retention: { hourly: 0, daily, weekly: 0 } }))
  const daysAgo = (days: number, change: Partial<Backup>) => backup(days * 1440, change)
  function daysKeptAfter(days: number, later = short): number[] {
    const all = Array.from({ length: 30 }, (_, at) => daysAgo(at, at < days ? later : long))
    const expired = expiredBackups(all, now)
    expect(
      expiredBackups(
        all.filter((one) => !expired.includes(one)),
        now,
      ),
    ).toEqual([])
    return all.flatMap((one, at) => (expired.includes(one) ? [] : at))
  }

  expect(daysKeptAfter(1)).toEqual([...Array(14).keys()])
  expect(daysKeptAfter(10)).toEqual([0, 1, 10, 11, 12, 13])
  expect(daysKeptAfter(14)).toEqual([0, 1])
  // A master that has missed the setting uses the default.
  expect(daysKeptAfter(1, {})).toEqual(expect.arrayContaining([...Array(14).keys()]))
  expect(daysKeptAfter(1, { retention: { hourly: 0, daily: 20, weekly: 0 } })).toHaveLength(20)
})

test('the last backup before a restore stays', () => {
  const [last, older] = [backup(190), backup(200)]

  expect(expiredBackups([backup(181, { generation: 2 }), last, older], now)).toEqual([older])
})

test('backups from the future make no other expire', () => {
  const real = Array.from({ length: 20 }, (_, index) => backup(180 + index * 60))
  const future = Array.from({ length: 200 }, (_, index) => backup(-1440 * (index + 1)))

  expect(expiredBackups([...future, ...real], now)).toEqual([])
})

test.each([
  ['nothing', undefined],
  ['an id that leaves the folder', { ...backup(1), id: '../../main-20261217t193000z' }],
  ['the id of another etcd', { ...backup(1), etcd: 'events' }],
  ['another cluster’s uuid that is a path', { ...backup(1), uuid: '..' }],
  ['no checksum', { ...backup(1), sha256: '' }],
  ['a size that is no number', { ...backup(1), sizeBytes: '1' }],
  ['no time', { ...backup(1), takenAt: 'soon' }],
])('what a machine sends is no backup: %s', (_, value) => {
  expect(parseBackup('try', value)).toBeUndefined()
})

test('what a machine sends counts for its own cluster only, and without what does not belong to it', () => {
  const sent = { ...backup(1), cluster: 'other', more: 'things' }

  expect(parseBackup('try', sent)).toEqual(backup(1))
})

test('a backup is due a quarter of an hour after the last one, whatever the clock of another master said', () => {
  const dueAfter = (minutes: number): boolean => isDue([backup(minutes)], 'main', now, 15 * 60_000)

  expect([1, 14, 15, 60].map(dueAfter)).toEqual([false, false, true, true])
  expect(dueAfter(-400 * 1440)).toBe(true)
  expect(isDue([backup(1)], 'events', now, 15 * 60_000)).toBe(true)
})
