import { isRecent } from './changes.ts'
import type { ExaminedHost } from './facts.ts'
import { podOf } from './links.ts'
import { isComponent, type Link, leafOf, type Setting } from './settings.ts'
import { isPackagedKey } from './usual.ts'

/** Finds the setting that an error is about, without knowing the message. */

const escaped = (text: string): string => text.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&')

const hasWord = (text: string, word: string): boolean =>
  new RegExp(`(?<![\\w./])${escaped(word)}(?![\\w/-]|\\.\\w)`, 'i').test(text)

const squeezed = (text: string): string => text.toLowerCase().replaceAll(/[^a-z\d]/g, '')

/** The parts of a value such as `A=true,B=false`, or of a URL. */
export const itemsOf = (value: string): string[] =>
  (value.startsWith('["') ? value.replaceAll(/[[\]" ]/g, '') : value).split(',').filter(Boolean)

/** A flag with its dashes, or a name of several words, is hardly there by chance. */
export function namesKey(error: string, setting: Setting): boolean {
  const leaf = leafOf(setting)
  const isCompound = /[a-z][A-Z]|\w[-_]\w/.test(leaf)
  return (
    hasWord(error, isCompound ? leaf : `-${leaf}`) ||
    hasWord(error, `--${leaf}`) ||
    (setting.key.includes('.') && hasWord(error, setting.key))
  )
}

export const namesItem = (error: string, item: string): boolean =>
  [item, item.replace(/=.*/, ''), item.replace(/^\w+:\/\//, '')].some(
    (part) => part.length >= 3 && !/^(true|false|0s|\d{1,3})$/i.test(part) && hasWord(error, part),
  )

/** The kernel and systemd report a limit without naming it. */
const limits: [RegExp, RegExp][] = [
  [/too many open files/i, /^LimitNOFILE$|^maxOpenFiles$/],
  [
    /oom-kill|OOMKilled|OOM-killed|cannot allocate memory|out of memory/i,
    /^Memory(Max|Limit|High)$|^LimitAS$|limits\.memory$/,
  ],
  [
    /resource temporarily unavailable|create new OS thread|pthread_create/i,
    /^TasksMax$|^LimitNPROC$|podPidsLimit/,
  ],
  [/Control proc\w+ exited/, /^Exec(StartPre|Condition)$/],
  [/proxyconnect/i, /_proxy$|^proxy-url$/i],
  [/permission denied|not permitted|uid .0/i, /^(User|Group|NoNewPrivileges|CapabilityBoundingSet)$|runAs/],
  [/read-only file system/i, /^(Protect\w+|ReadOnlyPaths)$|readOnly/],
]

function mentionScore(error: string, setting: Setting): number {
  const leaf = leafOf(setting)
  const words = leaf.split(/[-_]|(?=[A-Z][a-z])/).filter((word) => word.length > 3)
  const isParaphrased = words.length > 0 && words.every((word) => squeezed(error).includes(squeezed(word)))
  return (
    (namesKey(error, setting) ? 3 : isParaphrased ? 1 : 0) +
    (itemsOf(setting.value ?? '').some((item) => namesItem(error, item)) ? 2 : 0) +
    (setting.line && limits.some(([symptom, key]) => symptom.test(error) && key.test(setting.key)) ? 3 : 0)
  )
}

/** A pod that cannot start may owe that to its own manifest, or to what starts it. */
export function settingsBehind(host: ExaminedHost, link: Link): Setting[] {
  const stuck = host.pods.flatMap(({ component, isRunning }) => (component && !isRunning ? component : []))
  const pod = isComponent(link) ? podOf(host, link) : undefined
  const isStuck = pod && !pod.isRunning && !pod.crash && !/Image/.test(pod.startError ?? '')
  const consumers: Link[] =
    link === 'sandbox' ? ['runtime', 'kubelet', ...stuck] : isStuck ? [link, 'runtime', 'kubelet'] : [link]
  return host.settings.filter(({ consumer }) => consumers.includes(consumer))
}

/** It differs from what last worked. For a file that has no such record, it is one that neither kubeadm nor a package sets. */
function isSuspect(host: ExaminedHost, setting: Setting): boolean {
  const { earlier, file, line, key, consumer, usual, syntax } = setting
  if (earlier) return true
  if (!line || isComponent(consumer) || !isRecent(host, file)) return false
  const hasRecord = host.settings.some((one) => one.file === file && one.earlier)
  if (hasRecord || syntax === 'yaml') return !hasRecord && usual !== undefined
  return syntax === 'toml' ? usual !== undefined : usual !== undefined || !isPackagedKey(key)
}

const best = (
  settings: readonly Setting[],
  score: (setting: Setting) => number,
  least: number,
): Setting[] => {
  const top = Math.max(least, ...settings.map(score))
  return settings.filter((one) => score(one) === top)
}

export interface Trace {
  suspects: Setting[]
  /** The error itself points at them. Otherwise they have only changed. */
  isNamed: boolean
}

/**
 * A setting that has changed and that the error names comes first. An unchanged one that it names comes after those
 * that differ from a manifest that was ready, because an error may name a setting that only conflicts with a new one.
 */
export function trace(host: ExaminedHost, link: Link, error: string): Trace {
  const all = settingsBehind(host, link)
  const score = (setting: Setting): number => mentionScore(error, setting)
  const changed = all.filter((one) => isSuspect(host, one))
  const certain = changed.filter(({ earlier }) => earlier?.hasServed)
  const named = best(
    // The name of a component is in every error about it.
    all.filter(
      ({ line, value, usual, consumer }) => (line && value !== consumer) || (value === null && usual),
    ),
    score,
    2,
  )
  const both = best(changed, score, 1)
  if (both.length > 0 && (certain.length > 0 || named.length === 0 || both.some((one) => score(one) >= 2)))
    return { suspects: both, isNamed: true }
  const isRejected = /unknown flag|not defined/.test(error)
  if (certain.length > 0 && !isRejected) return { suspects: certain, isNamed: false }
  if (named.length > 0 && named.length <= 3) return { suspects: named, isNamed: true }
  const recorded = changed.filter(({ earlier }) => earlier)
  return { suspects: recorded.length > 0 ? recorded : changed, isNamed: false }
}
