import { andList, nearest, truncated } from '../../spec/nearest.ts'
import { changedAgo, changedTargets, changeOf, isRecent } from './changes.ts'
import { type Change, clear, editFix, isGuard, restartCost, restarts, revertFix } from './edits.ts'
import type { ExaminedHost } from './facts.ts'
import { type Fault, type Fix, inOrder, nameOf, quoted, type Rule, sudo } from './finding.ts'
import { type Cause, knownErrors } from './known-errors.ts'
import { ownErrorOf, podOf } from './links.ts'
import { isComponent, type Link, newestFirst, placeOf, type Setting } from './settings.ts'
import { itemsOf, namesItem, namesKey, settingsBehind, type Trace, trace } from './trace.ts'
import { isSafeRevert, upgradeOf } from './versions.ts'

/** When a link refuses to start, its own error is the cause. If it says nothing, what has changed is the suspect. */

/** What a link says when another one is down, or has just been. */
export const isAboutOthers = (error: string): boolean =>
  /deadline exceeded|connection refused|leader ?election lost|without leader elect|lost (the )?lease|(?<![\w-])timed? ?out|context canceled|no route to host|storage factory|creating leases|PostStartHook|unauthorized/i.test(
    error,
  )

const isRejection = (error: string): boolean =>
  /unknown|not defined|unrecognized|unsupported|not supported|invalid|cannot set feature/i.test(error)

const guardingPlugins = [
  'NodeRestriction',
  'PodSecurity',
  'AlwaysPullImages',
  'ImagePolicyWebhook',
  'DenyServiceExternalIPs',
]

/** The least that makes the error go away: one item of a list, the usual value, or the whole setting. */
function changeFor(host: ExaminedHost, setting: Setting, error: string): Change | undefined {
  const { value, usual, file } = setting
  const items = itemsOf(value ?? '')
  const left = items.filter((item) => !namesItem(error, item))
  if (!isRejection(error) && !isRecent(host, file) && value !== null) return undefined
  // A misspelled guard is corrected, not dropped.
  const corrected = items
    .map((item) => (left.includes(item) ? item : (nearest(item, guardingPlugins) ?? item)))
    .join(',')
  if (setting.key === '--enable-admission-plugins' && corrected !== value) return { setting, to: corrected }
  if (
    setting.syntax !== 'toml' &&
    left.length > 0 &&
    left.length < items.length &&
    !/authorization|etcd|cluster/.test(setting.key)
  )
    return { setting, to: left.join(',') }
  if (usual && setting.key !== '--data-dir') return { setting, to: usual.value }
  return isGuard(setting) || (isComponent(setting.consumer) && value?.startsWith('/'))
    ? undefined
    : { setting, to: null }
}

const maxBlindChanges = 4

function fixFor(host: ExaminedHost, { suspects, isNamed }: Trace, error: string): Fix {
  const changes = suspects.flatMap((one) => changeFor(host, one, error) ?? [])
  // containerd's file has many settings that a working host needs.
  const mayGuess =
    isNamed || (suspects.length <= maxBlindChanges && suspects.every(({ syntax }) => syntax !== 'toml'))
  const fix = suspects.every(({ earlier }) => earlier)
    ? isSafeRevert(host, suspects) && revertFix(host, suspects)
    : mayGuess && changes.length === suspects.length && editFix(host, changes)
  const consumers = suspects.map(({ consumer }) => consumer)
  return (
    fix || {
      advice: 'Correct the setting, and restart the kubelet.',
      commands: [],
      cost: restartCost(host, consumers),
    }
  )
}

function idOf({ consumer, key, syntax }: Setting): string {
  if (isComponent(consumer)) return key.startsWith('--') ? 'bad-flag' : 'bad-setting'
  if (consumer === 'endpoint') return 'bad-setting'
  return `${consumer}-${syntax === 'unit' ? 'unit' : consumer === 'kubelet' && key.startsWith('--') ? 'flag' : 'config'}`
}

function ofSettings(
  host: ExaminedHost,
  link: Link,
  error: string,
  found = trace(host, link, error),
): Cause | undefined {
  const { suspects, isNamed } = found
  const [first] = suspects
  if (!first) return undefined
  const keys = andList(truncated([...new Set(suspects.map(({ key }) => key))], 3))
  const files = [...new Set(suspects.map(({ file }) => file))]
  const upgrade = upgradeOf(suspects)
  return {
    id: upgrade ? 'upgrade-failed' : isNamed ? idOf(first) : 'setting-changed',
    why: upgrade
      ? `its upgrade to ${upgrade} has failed`
      : isNamed
        ? `it fails on ${keys} in ${andList(files)}`
        : `${andList(files)} has changed, and ${suspects.length > 1 ? 'the suspects are' : 'the suspect is'} ${keys}`,
    evidence: [
      ...suspects.slice(0, 6).map((one) => (one.earlier ? changeOf(one) : `See ${placeOf(one)}.`)),
      ...suspects.slice(0, 1).flatMap((one) => (one.earlier && one.line ? `See ${placeOf(one)}.` : [])),
      ...files.flatMap((file) => changedAgo(host, file)),
      ...(isNamed ? [] : ['No error names a setting, and Holdfast has found nothing else.']),
    ],
    fix: fixFor(host, found, error),
  }
}

const maxChangedFiles = 3

/** No setting has changed or is named. The error itself is the cause, and the suspects are the files that have changed. */
function untraced(host: ExaminedHost, link: Link, error: string): Cause | undefined {
  const all = changedTargets(host, settingsBehind(host, link))
  const named = all.filter((path) => error.includes(path))
  const changed = named.length > 0 ? named : all.length <= maxChangedFiles ? all : []
  const [path] = changed
  const said = isAboutOthers(error) ? '' : error.replace(/\.$/, '')
  if (!said && !path) return undefined
  const [copy] = host.paths
    .filter(({ copyOf, error: flaw }) => changed.length === 1 && copyOf === path && !flaw)
    .toSorted(newestFirst)
  const suspects =
    changed.length > 0 ? `${andList(changed)}, which changed since the last start` : 'what the error names'
  return {
    id: said ? 'crash' : 'setting-changed',
    why:
      said.length > 200
        ? `…${said.slice(-200)}`
        : said || `the only change that Holdfast has found is in ${andList(changed)}`,
    evidence: changed.flatMap((one) => changedAgo(host, one)),
    fix: {
      advice: copy
        ? `Correct ${path}, or go back to ${copy.path}.`
        : `Correct ${suspects}, and restart the kubelet.`,
      commands:
        copy && path
          ? [
              ...clear(host, path),
              inOrder([
                sudo('cp', '-p', copy.path, path),
                ...restarts(host, [link === 'sandbox' ? 'kubelet' : link]),
              ]),
            ]
          : [],
      cost: `${copy ? 'The change is kept only in the file that is moved aside. ' : ''}${restartCost(host, [link])}`,
    },
  }
}

function faultOf(
  host: ExaminedHost,
  link: Link,
  error: string,
  when: Fault['when'],
  { why, ...cause }: Cause,
): Fault {
  const who = nameOf(host, link)
  const isSaidByKubelet = link === 'sandbox' || host.pods.some(({ startError }) => startError === error)
  return {
    ...cause,
    link,
    when,
    problem: `${who} on ${host.name} cannot ${link === 'endpoint' ? 'use the API' : 'start'}: ${why}`,
    evidence: [...quoted(isSaidByKubelet ? 'The kubelet' : 'It', error), ...cause.evidence],
  }
}

function causeOf(host: ExaminedHost, link: Link, error: string): Cause | undefined {
  for (const explain of [...knownErrors, ofSettings, untraced]) {
    const cause = explain(host, link, error)
    if (cause) return cause
  }
  return undefined
}

/** An apiserver that etcd turns away only says that it has timed out. etcd's answer is earlier in its log. */
const refusalOf = (host: ExaminedHost, link: Link): string | undefined =>
  link === 'kube-apiserver' && isAboutOthers(ownErrorOf(host, link) || 'timeout')
    ? podOf(host, link)
        ?.errors.findLast((one) =>
          /etcdserver: (?!request timed|leader changed|no leader|mvcc: required)/.test(one),
        )
        ?.match(/etcdserver: [\w :]+/)?.[0]
    : undefined

/** A kubelet looks for its bootstrap kubeconfig only after it has logged why it cannot use its own. */
const beforeBootstrap = ({ kubelet }: ExaminedHost, link: Link): string | undefined =>
  link === 'kubelet' && kubelet.crash.includes('unable to load bootstrap kubeconfig')
    ? kubelet.errors.findLast((one) => /existing bootstrap client/.test(one))?.replace(/.*\bdue to /, '')
    : undefined

/** For a link that fails although all that it depends on works. */
export function ownFault(host: ExaminedHost, link: Link): Fault | undefined {
  const error = refusalOf(host, link) ?? beforeBootstrap(host, link) ?? ownErrorOf(host, link)
  const own = causeOf(host, link, isAboutOthers(error) ? '' : error)
  if (own) return faultOf(host, link, error, 'now', own)
  // A link that answers its own health check may still refuse its client.
  const server: Link | undefined =
    link === 'endpoint' ? 'kube-apiserver' : link === 'kube-apiserver' ? 'etcd' : undefined
  const changed = server && ofSettings(host, server, '')
  return changed && faultOf(host, link, error, 'now', changed)
}

/** For a link that would fail anyway. Only a setting that its parser rejects is a second cause. */
export function rejectedSetting(host: ExaminedHost, link: Link): Fault | undefined {
  const error = ownErrorOf(host, link)
  const found = trace(host, link, error)
  const isRejected =
    isRejection(error) &&
    found.suspects.some((one) => one.consumer === link && !one.kind && namesKey(error, one))
  const cause = isRejected && isComponent(link) ? ofSettings(host, link, error, found) : undefined
  return cause && faultOf(host, link, error, 'now', cause)
}

/** The kubelet and containerd have been asked whether they accept their present files. */
export const refusals: Rule = (host) =>
  (['runtime', 'kubelet'] as const).flatMap((link) =>
    host[link].refusals.flatMap((error) => {
      const path = host.paths.find((one) => one.type !== 'directory' && error.includes(one.path))?.path
      const cause = causeOf(host, link, error)
      const id = cause?.id === 'crash' || cause?.id === 'setting-changed' ? `${link}-config` : cause?.id
      return cause && id ? faultOf(host, link, error, 'start', { path, ...cause, id }) : []
    }),
  )
