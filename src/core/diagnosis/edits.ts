import { andList, nearest } from '../../spec/nearest.ts'
import type { ExaminedHost, History } from './facts.ts'
import {
  edit,
  type Fix,
  into,
  moveAside,
  nameOf,
  printLines,
  reloadUnits,
  restartKubelet,
  restartPods,
  sedPattern,
  sedText,
  sudo,
} from './finding.ts'
import { podOf } from './links.ts'
import { fileAt, isComponent, type Link, leafOf, type Setting } from './settings.ts'
import { containerdSocket } from './usual.ts'

/** Turns a new value for any setting into commands. */

export interface Change {
  setting: Setting
  /** Null removes it. */
  to: string | null | undefined
}

const inYaml = (value: string): string => (/^[\w/][\w./:@=,-]*$/.test(value) ? value : JSON.stringify(value))
const inToml = (value: string): string =>
  /^(true|false|-?\d+|\[.*\])$/.test(value) ? value : JSON.stringify(value)

function addition({ key, syntax }: Setting, to: string): string | undefined {
  if (syntax === 'item' && /^[^\s"'#]*$/.test(to)) return `0,/^( *- )--/s##\\1${sedText(`${key}=${to}`)}\\n&#`
  return syntax === 'yaml' && !key.includes('.') ? `$a ${key}: ${inYaml(to)}` : undefined
}

/** Each script names its setting, so that it changes nothing if the lines have moved. */
function scriptFor({ setting, to }: Change): string | undefined {
  const { key, syntax, line, lines, value } = setting
  if (to === undefined || !syntax) return undefined
  if (!line) return to === null ? undefined : addition(setting, to)
  const name = sedPattern(syntax === 'entry' ? (value ?? '-') : key.startsWith('--') ? key : leafOf(setting))
  if (syntax === 'word') {
    const flag = `${name}(=[^ "']*| [^- "'][^ "']*)?([ "']|$)`
    return `s#${flag}#${to === null ? '' : sedText(`${key}=${to}`)}\\2#g`
  }
  if (to === null)
    return lines && (lines[0] === lines[1] ? `${line}{/${name}/s/^#*/#/}` : `${lines.join(',')}s/^#*/#/`)
  if (lines && lines[0] !== lines[1] && (syntax === 'toml' || syntax === 'unit')) return undefined
  const scripts = {
    item: `s#- .*${name}.*#- ${sedText(/[\s#]/.test(to) ? JSON.stringify(`${key}=${to}`) : `${key}=${to}`)}#`,
    entry: value ? `s#${sedPattern(value)}#${sedText(to)}#` : undefined,
    yaml: `s#(${name}["']?:).*#\\1 ${sedText(inYaml(to))}#`,
    toml: `s#(${name}["']? *=).*#\\1 ${sedText(inToml(to))}#`,
    unit: value ? `s#(=.*)${sedPattern(value)}#\\1${sedText(to)}#` : undefined,
  }
  return scripts[syntax] && `${line}${scripts[syntax]}`
}

/**
 * Makes these links read their files again. The kubelet notices a new manifest, but not a new file that it names. Until
 * it has reached the API, it does not stop the pod of the former manifest, which keeps the port.
 */
export function restarts(host: ExaminedHost, consumers: readonly Link[], isManifest = false): string[] {
  const pods = [...new Set(consumers.filter(isComponent))]
  const former = isManifest ? pods.filter((one) => podOf(host, one)?.isRunning) : []
  const hasUnit = consumers.includes('runtime') || consumers.includes('kubelet')
  return [
    ...(hasUnit ? [reloadUnits] : []),
    ...(consumers.includes('runtime') ? [sudo('systemctl', 'restart', host.runtime.name)] : []),
    ...(pods.length > 0 && !isManifest ? [restartPods(...pods)] : []),
    ...(hasUnit || pods.length > 0 ? [restartKubelet] : []),
    ...(former.length > 0 ? [restartPods(...former)] : []),
  ]
}

export function restartCost(host: ExaminedHost, consumers: readonly Link[]): string {
  const names = [...new Set(consumers)].flatMap((link) => (link === 'endpoint' ? [] : nameOf(host, link)))
  return names.length > 0 ? `It restarts ${andList(names)}. Applications keep running.` : 'Nothing restarts.'
}

function described({ setting: { key, value }, to }: Change): string {
  if (to === null) return `remove ${key}`
  return `${value === null ? 'add' : 'set'} ${key}${to === undefined ? ' as it was' : `=${to}`}`
}

/** Undefined if one of them cannot be made line by line. @param reason completes the advice */
export function editFix(host: ExaminedHost, changes: readonly Change[], reason = ''): Fix | undefined {
  const byFile = Map.groupBy(changes, ({ setting }) => setting.file)
  if (changes.length === 0 || changes.some((one) => !one.setting.file || !scriptFor(one))) return undefined
  const consumers = changes.map(({ setting }) => setting.consumer)
  const isManifest = [...byFile.keys()].every((file) => host.pods.some((pod) => pod.file === file))
  const dropped = changes.flatMap(({ setting }) => (setting.value === null ? [] : setting.key))
  return {
    advice: `${andList(changes.map(described)).replace(/^./, (first) => first.toUpperCase())}${reason}.`,
    commands: [
      ...[...byFile].flatMap(([file, some]) =>
        edit(file, ...new Set(some.flatMap((one) => scriptFor(one) ?? []))),
      ),
      ...restarts(host, consumers, isManifest),
    ],
    cost: [
      dropped.length > 0 &&
        `Whatever the present value of ${andList(dropped)} is meant to do no longer applies.`,
      restartCost(host, consumers),
    ]
      .filter(Boolean)
      .join(' '),
  }
}

/** Moves aside whatever is at a path, or in the way of it. */
export function clear(host: ExaminedHost, path: string): string[] {
  const { type = 'missing', obstacle } = fileAt(host, path) ?? {}
  return obstacle ? [moveAside(obstacle)] : type === 'missing' ? [] : [moveAside(path)]
}

export const isDataPath = ({ consumer, key }: Setting): boolean =>
  consumer === 'etcd' && /^--(data|wal)-dir$|^volumes?(Mounts)?\..*(data|wal).*[pP]ath$/.test(key)

/** Leftovers of earlier restores lie around for years, so they count only while etcd's own data is in doubt. */
export function otherDataFolders({ etcd, pods, history }: ExaminedHost): History['dataFolders'] {
  const hasManifest = pods.some(({ component, manifestError }) => component === 'etcd' && !manifestError)
  // An admin.conf that has been revoked makes a full cluster look empty.
  const isEmpty = etcd?.emptySign && !history?.cluster
  const hasData = etcd?.hasDatabase && etcd.hasLog && !isEmpty && hasManifest
  return hasData ? [] : (history?.dataFolders ?? [])
}

/** Going back must not lead etcd away from its data, or to a directory that has none. */
function losesData(host: ExaminedHost, setting: Setting): boolean {
  const found = otherDataFolders(host)
  const isHostPath = setting.key.startsWith('volumes.') || setting.key.startsWith('--')
  return (
    isDataPath(setting) &&
    !!setting.earlier &&
    !found.some(({ path }) => !isHostPath || path === setting.earlier?.path)
  )
}

/** Writes the manifest that was last ready, which etcd has kept as a mirror pod. */
export function servedManifestFix(host: ExaminedHost, link: Link, file: string): Fix | undefined {
  const isUnsafe = changedSettings(host, link).some((one) => losesData(host, one))
  const lines = isUnsafe ? undefined : host.history?.served.find(({ component }) => component === link)?.lines
  return (
    lines && {
      advice: "Write the manifest that was last ready. Holdfast has read it from etcd's database.",
      commands: [...clear(host, file), into(file, printLines(lines)), restartKubelet],
      cost: `The file's comments, and any change since then, are lost. ${restartCost(host, [link])}`,
    }
  )
}

/** The cluster's copy lacks this node's socket. It restarts nothing. */
export function storedKubeletConfigFix(host: ExaminedHost, file: string): Fix | undefined {
  const lines = host.history?.kubeletConfig?.filter((line) => !line.startsWith('containerRuntimeEndpoint:'))
  const socket =
    host.runtime.socket === containerdSocket
      ? []
      : [`containerRuntimeEndpoint: unix://${host.runtime.socket}`]
  return (
    lines && {
      advice: "Restore it from the kubelet-config ConfigMap, which Holdfast has read from etcd's database.",
      commands: [...clear(host, file), into(file, printLines([...lines, ...socket]), '644')],
      cost: 'Settings that only this node had are lost.',
    }
  )
}

/** For changes that sed cannot make. */
function wholeFileFix(host: ExaminedHost, { consumer, file, earlier }: Setting): Fix | undefined {
  if (earlier?.hasServed) return servedManifestFix(host, consumer, file)
  // An old manifest may have another version, or lack a key.
  if (!earlier || isComponent(consumer)) return undefined
  const fix = earlier.source.startsWith('/')
    ? {
        advice: `Go back to ${earlier.source}.`,
        commands: [...clear(host, file), sudo('cp', '-p', earlier.source, file)],
        cost: 'Every change since that copy was made is lost.',
      }
    : storedKubeletConfigFix(host, file)
  return (
    fix && {
      ...fix,
      commands: [...fix.commands, ...restarts(host, [consumer])],
      cost: `${fix.cost} ${restartCost(host, [consumer])}`,
    }
  )
}

/** The settings that differ from what was last ready, or from a copy. */
export const changedSettings = ({ settings }: ExaminedHost, link: Link): Setting[] =>
  settings.filter(({ consumer, earlier }) => consumer === link && earlier)

const guards = [
  '--data-dir',
  '--client-cert-auth',
  '--peer-client-cert-auth',
  '--authorization-mode',
  '--anonymous-auth',
  '--enable-admission-plugins',
  '--encryption-provider-config',
]

/** Without one of these, etcd would start empty, the cluster with another identity, or the API unprotected. A rejected flag may be a misspelling of one. */
export const isGuard = ({ key }: Setting): boolean =>
  nearest(key, guards) !== undefined ||
  /encr|auth|admis|anony?m|data-?dir|wal-dir|ip-range|advertise|etcd-(prefix|servers)|initial-cluster|issuer|tls-(min|cipher)|-ca-?file|CAFile|^(root|state|ExecStart|--config|--kubeconfig)$/i.test(
    key,
  )

/**
 * Gives these settings their earlier values. Settings that were removed from the same pod come back too, because the
 * one at fault may be their misspelled replacement.
 */
export function revertFix(host: ExaminedHost, suspects: readonly Setting[]): Fix | undefined {
  const [first] = suspects
  if (!first?.earlier) return undefined
  const removed = changedSettings(host, first.consumer).filter(
    ({ value, earlier, file }) => value === null && earlier?.hasServed && file === first.file,
  )
  const all = [...new Set([...suspects, ...removed])]
  // A copy may be from a time when the API was open.
  const isWeakened = (one: Setting): boolean =>
    !one.earlier?.hasServed && !one.kind && /auth|admis|anony?m|tls-/.test(one.key) && one.value !== null
  const isNeeded = (one: Setting): boolean =>
    isGuard(one) &&
    (!one.earlier?.hasServed || (/encr/.test(one.key) && !!host.history?.encryptionKeys.length))
  if (
    all.some((one) => (one.earlier?.value === null ? isNeeded(one) : isWeakened(one)) || losesData(host, one))
  )
    return undefined
  return (
    editFix(
      host,
      all.map((setting) => ({ setting, to: setting.earlier?.value })),
      `, as in ${first.earlier.source}`,
    ) ?? wholeFileFix(host, first)
  )
}
