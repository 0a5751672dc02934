import { HoldfastError } from '../../base/errors.ts'
import { type Backup, byAge } from '../../state/backups/backup.ts'
import { isFromFuture } from '../../state/backups/retention.ts'
import { inUnits } from '../../state/store/heartbeats.ts'

const minuteMs = 60_000
const dayMs = 24 * 60 * minuteMs
const unitsMs: Record<string, number> = { s: 1000, m: minuteMs, h: 60 * minuteMs, d: dayMs, w: 7 * dayMs }

const idForm = /^(main|events)-\d{8}t\d{6}z$/
const plainTime = /^(\d\d?:\d\d(:\d\d)?|\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)?)$/i
const anyTime =
  /^(?:(\d{4}-\d\d-\d\d|today|yesterday)(?:t| at | ))?(\d\d?):(\d\d)(?::(\d\d(?:\.\d+)?))? ?([ap]m)? ?\(?(z|utc|gmt|(?:utc|gmt)?[+-][01]?\d(?::?[0-5]\d)?)?\)?(?:(?<=[+-]\d{4}) [a-z]{3,5})?$/
const duration = /^(\d{1,6} ?([smhdw]|(sec|second|min|minute|hr|hour|day|week)s?) ?)+(ago)?$/

export const backupForms =
  'Specify a file, a backup ID, `latest`, or a time such as 14:05, 2026-12-30T14:05, 14:05Z, "yesterday 14:05" or "2h ago".'

/**
 * Whether an argument refers to one of a cluster's backups. Anything else is a file name.
 * @param isFile a file has this name. It takes precedence over all but the plain spellings of a time.
 */
export function isBackupReference(word: string, { isFile = false } = {}): boolean {
  if (word === 'latest' || idForm.test(word) || plainTime.test(word)) return true
  const forms = [anyTime, duration, /^(\d{4}-\d\d-\d\d|today|yesterday|latest)$/]
  return !isFile && forms.some((form) => form.test(word.toLowerCase()))
}

const badTime = (word: string, reason: string, remedy = backupForms): HoldfastError =>
  new HoldfastError('backup-not-found', `${JSON.stringify(word)} ${reason}`, { remedy })

const localOffsetMs = (ms: number): number => -new Date(ms).getTimezoneOffset() * minuteMs

function offsetMsOf(zone: string): number {
  const [, sign, hours = 0, minutes = 0] = /([+-])(\d\d??):?(\d\d)?$/.exec(zone) ?? []
  return (sign === '-' ? -1 : 1) * (60 * Number(hours) + Number(minutes)) * minuteMs
}

/**
 * A time without a time zone is local. One without a date is today's if that has passed, and otherwise yesterday's.
 * If the clocks went back, it is the first of the two, so the backup precedes both.
 */
function timeOf(word: string, nowMs: number): number {
  const text = word.toLowerCase()
  if (text === 'latest') return nowMs
  if (duration.test(text))
    return [...text.matchAll(/(\d+) ?([a-z])/g)].reduce(
      (ms, [, count, unit = '']) => ms - Number(count) * (unitsMs[unit] ?? 0),
      nowMs,
    )
  const [, day, hours, minutes, seconds = 0, half, zone] = anyTime.exec(text) ?? []
  if (hours === undefined) throw badTime(word, 'has no time of day')
  const hour = half ? (Number(hours) % 12) + (half === 'pm' ? 12 : 0) : Number(hours)
  const clockMs = (60 * hour + Number(minutes)) * minuteMs + 1000 * Number(seconds)
  if (clockMs > dayMs || (half && Number(hours) > 12) || Number(minutes) > 59 || Number(seconds) >= 60)
    throw badTime(word, 'is not a valid time')
  const offsetAt = zone ? () => offsetMsOf(zone) : localOffsetMs
  const todayMs = Math.floor((nowMs + offsetAt(nowMs)) / dayMs) * dayMs
  /** The instants at which the clocks show this time on a day, earliest first. */
  const instantsOn = (dateMs: number): number[] =>
    [dateMs - dayMs, dateMs + 2 * dayMs]
      .map((nearMs) => dateMs + clockMs - offsetAt(nearMs))
      .filter((ms) => ms + offsetAt(ms) === dateMs + clockMs)
  const isAhead = (instantsOn(todayMs)[0] ?? todayMs + clockMs - offsetAt(nowMs)) > nowMs
  const date = day ?? (isAhead ? 'yesterday' : 'today')
  const [timeMs] = instantsOn({ today: todayMs, yesterday: todayMs - dayMs }[date] ?? dateOf(date, word))
  if (timeMs === undefined)
    throw badTime(word, 'does not exist in your time zone, because the clocks went forward')
  if (timeMs > nowMs)
    throw badTime(
      word,
      'is in the future',
      `It is now ${localTime(nowMs)}. Check the date and the time zone.`,
    )
  return timeMs
}

/** `Date.parse` alone turns 31 November into 1 December. */
function dateOf(date: string, word: string): number {
  const ms = Date.parse(date)
  if (new Date(ms).toJSON()?.startsWith(date)) return ms
  throw badTime(word, 'is not a valid date: there is no such day')
}

/** Such as `2026-12-30 at 14:05 (UTC+1)`. With `nowMs`, the date may be `today` or `yesterday`. */
function localTime(ms: number, nowMs = Number.NaN): string {
  const dayOf = (at: number): number => Math.floor((at + localOffsetMs(at)) / dayMs)
  const [date, clock = ''] = new Date(ms + localOffsetMs(ms)).toISOString().split('T')
  const zone = new Date(ms)
    .toLocaleString('en', { timeZoneName: 'shortOffset' })
    .replace(/.*GMT(\+0$)?/, 'UTC')
  return `${['today', 'yesterday'][dayOf(nowMs) - dayOf(ms)] ?? date} at ${clock.slice(0, 5)} (${zone})`
}

/** Such as `taken yesterday at 15:45 (UTC+1), 24 h ago`. */
export function whenTaken(takenAt: string, nowMs = Date.now()): string {
  const ms = Date.parse(takenAt)
  return `taken ${localTime(ms, nowMs)}, ${inUnits(nowMs - ms)} ago`
}

/**
 * The backup with this ID, or else the latest etcd `main` backup before this time. Pure.
 * @throws HoldfastError `backup-not-found`, also for a time that does not exist or is in the future
 */
export function chooseBackup(backups: readonly Backup[], word: string, cluster: string, now: Date): Backup {
  const beforeMs = idForm.test(word) ? Number.NaN : timeOf(word, now.getTime())
  // A master's clock may be ahead of this one.
  const isInTime = (one: Backup): boolean =>
    word.toLowerCase() === 'latest' ? !isFromFuture(one, beforeMs) : Date.parse(one.takenAt) <= beforeMs
  const backup =
    backups.find(({ id }) => id === word) ??
    backups.toSorted(byAge).find((one) => one.etcd === 'main' && isInTime(one))
  if (backup) return backup
  const which = Number.isNaN(beforeMs) ? word : `from before ${localTime(beforeMs)}`
  throw new HoldfastError('backup-not-found', `${cluster} has no backup ${which}`, {
    remedy: `List its backups with \`holdfast backup list ${cluster}\`.`,
  })
}
