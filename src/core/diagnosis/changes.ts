import { andList, truncated } from '../../spec/nearest.ts'
import type { ExaminedHost } from './facts.ts'
import { ago } from './finding.ts'
import { fileAt, realPath, type Setting } from './settings.ts'

/** What has changed since the control plane last started and served. That ranks suspects, but proves nothing. */

/** Without etcd's database, an older change has most likely been through a start. */
const usualWindowSeconds = 7 * 86_400

const windowOf = ({ history }: ExaminedHost): number => history?.lastStartSeconds ?? usualWindowSeconds

export const isRecent = (host: ExaminedHost, path: string): boolean =>
  (fileAt(host, path)?.ageSeconds ?? Number.POSITIVE_INFINITY) < windowOf(host)

/** Within this time, the boot itself may have written a file, such as resolv.conf. */
const bootSeconds = 60

/** The files that these settings name, if someone has changed them. Credentials have checks of their own. */
export function changedTargets(host: ExaminedHost, settings: readonly Setting[]): string[] {
  const paths = settings.flatMap(({ kind, path }) =>
    (kind === 'file' || kind === 'document') && path ? path : [],
  )
  return [...new Set(paths)].filter((path) => {
    const afterBoot = host.uptimeSeconds - (fileAt(host, path)?.ageSeconds ?? 0)
    return (
      host.history?.lastStartSeconds !== undefined &&
      isRecent(host, path) &&
      (afterBoot < 0 || afterBoot > bootSeconds)
    )
  })
}

export function changeOf({ key, value, earlier }: Setting): string {
  const shown = (one: string | null | undefined): string =>
    one === null ? 'not set' : (one ?? 'a value that is not shown')
  return `${key} is ${shown(value)}, and was ${shown(earlier?.value)} in ${earlier?.source}.`
}

export interface HostChange {
  host: string
  ageSeconds: number
  what: string
}

const maxChanges = 12

/** Newest first. */
export function changesOn(host: ExaminedHost): HostChange[] {
  const { history, paths, copies, settings, uptimeSeconds } = host
  if (!history) return []
  const isData = (path: string): boolean =>
    settings.some((one) => one.path === path && ['database', 'output'].includes(one.kind ?? ''))
  const keysIn = (path: string): string => {
    const keys = settings.flatMap(({ file, earlier, key }) => (file === path && earlier ? key : []))
    return keys.length > 0 ? `, in ${andList(truncated(keys, 4))}` : ''
  }
  const files = paths
    .filter(
      ({ path, type }) =>
        type === 'file' && path === realPath(path) && !isData(path) && !/^\/(run|proc|dev)\//.test(path),
    )
    .map(({ path, ageSeconds = Number.POSITIVE_INFINITY, copyOf }) => ({
      ageSeconds,
      what: copyOf ? `${path}, a copy of ${copyOf}, was written` : `${path} changed${keysIn(path)}`,
    }))
  const served = history.lastServedSeconds
  return [
    ...[
      ...files,
      ...history.packages.map(({ change, ageSeconds }) => ({ ageSeconds, what: change })),
      ...copies.map(({ file, name, ageSeconds }) => ({
        ageSeconds,
        what: `${file}, a manifest of ${name}, was written`,
      })),
      { ageSeconds: uptimeSeconds, what: 'the host booted' },
    ]
      .filter(({ ageSeconds }) => ageSeconds < windowOf(host))
      .toSorted((one, other) => one.ageSeconds - other.ageSeconds)
      .slice(0, maxChanges),
    ...(served === undefined ? [] : [{ ageSeconds: served, what: 'the API last served a write' }]),
  ]
    .toSorted((one, other) => one.ageSeconds - other.ageSeconds)
    .map((change) => ({ host: host.name, ...change }))
}

export const changedAgo = (host: ExaminedHost, path: string): string[] => {
  const age = fileAt(host, path)?.ageSeconds
  return age === undefined ? [] : [`${path} changed ${ago(age)}.`]
}
