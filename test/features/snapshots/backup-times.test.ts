import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { chooseBackup, isBackupReference, whenTaken } from '../../../src/features/snapshots/choose-backup.ts'
import { sampleBackup } from '../../state/backups/sample.ts'

beforeAll(() => void vi.stubEnv('TZ', 'Europe/Berlin'))
afterAll(() => void vi.unstubAllEnvs())

const afternoon = '2026-12-31T15:47+01:00'

/** There is a backup for every minute of the last two days. */
function chosen(word: string, now = afternoon): string {
  const backups = Array.from({ length: 2880 }, (_, at) =>
    sampleBackup(new Date(Date.parse(now) - at * 60_000)),
  )
  return chooseBackup(backups, word, 'try', new Date(now)).takenAt.slice(5, 16)
}

test.each([
  ['15:50', '12-30T14:50'],
  ['2h ago', '12-31T12:47'],
  ['1h30m', '12-31T13:17'],
  ['1 day ago', '12-30T14:47'],
  ['yesterday 14:05', '12-30T13:05'],
  ['2026-12-30 9:05', '12-30T08:05'],
  ['2026-12-30T14:05:00+0100', '12-30T13:05'],
  ['2026-12-30T14:05-03:30', '12-30T17:35'],
  ['2026-12-30 14:05 UTC', '12-30T14:05'],
  ['2026-12-30T14:05:00.123456789Z', '12-30T14:05'],
  ['yesterday at 15:45 (UTC+1)', '12-30T14:45'],
  ['yesterday at 15:45 (UTC+5:30)', '12-30T10:15'],
  ['2:05pm', '12-31T13:05'],
  ['12:05 AM', '12-30T23:05'],
  ['2 hrs ago', '12-31T12:47'],
  ['Latest', '12-31T14:47'],
  ['2026-12-30 14:05:00 +0000 UTC', '12-30T14:05'],
  ['14:05Z', '12-31T14:05'],
  ['01:00+13', '12-31T12:00'],
])('%s is %s in UTC', (word, time) => {
  expect([isBackupReference(word), chosen(word)]).toEqual([true, time])
})

test.each([
  ['2027-12-30T14:05', 'future'],
  ['2026-12-31T18:00', 'future'],
  ['today 18:00', 'future'],
  ['2026-11-31 14:05', 'no such day'],
  ['2026-02-30T14:05', 'no such day'],
  ['2026-13-01T14:05Z', 'no such day'],
  ['14:60', 'valid time'],
  ['yesterday', 'time of day'],
  ['2026-12-30', 'time of day'],
  ['2026-03-29T02:30', 'clocks'],
])('%s is refused', (word, reason) => {
  expect(isBackupReference(word)).toBe(true)
  expect(() => chosen(word)).toThrow(reason)
})

test.each([
  ['02:30', '2026-03-29T01:00+01:00', '03-28T01:30'],
  ['14:00', '2026-03-29T12:00+02:00', '03-28T13:00'],
  ['02:30', '2026-10-25T12:00+01:00', '10-25T00:30'],
  ['02:30', '2026-10-25T02:10+01:00', '10-25T00:30'],
])('when the clocks change, %s at %s is %s in UTC', (word, now, time) => {
  expect(chosen(word, now)).toBe(time)
})

test("`latest` tolerates a master's clock that is slightly ahead, but not a wrong one", () => {
  const backups = [86_400, 20, -900].map((seconds) =>
    sampleBackup(new Date(Date.parse(afternoon) + seconds * 1000)),
  )

  expect(chooseBackup(backups, 'latest', 'try', new Date(afternoon))).toBe(backups[1])
})

test('a file takes precedence over all but the plain spellings', () => {
  const words = ['2026-12-30', 'yesterday', '1h', '14:05Z', '14:05', 'latest']

  expect(words.filter((word) => isBackupReference(word, { isFile: true }))).toEqual(['14:05', 'latest'])
})

test('a backup is shown in local time', () => {
  expect(whenTaken('2026-12-30T14:45Z', Date.parse(afternoon))).toMatch(/yesterday at 15:45 \(UTC\+1\), 24 h/)
})
