import { changedSettings, clear, editFix, isGuard, restartCost, restarts, revertFix } from './edits.ts'
import type { ExaminedHost, Facts } from './facts.ts'
import { ago, costs, type Fix, inOrder, noLoss, restartKubelet, sudo } from './finding.ts'
import { recipeFor } from './recipes.ts'
import {
  fileAt,
  folderOf,
  type HostFile,
  type Link,
  newestFirst,
  realPath,
  type Setting,
} from './settings.ts'
import type { Violation } from './violation.ts'

/** The ways to make a file usable again, from the one that changes least. The first that applies is the fix. */

type Way = (host: ExaminedHost, violation: Violation, facts: Facts) => Fix | undefined

const readersOf = ({ settings }: ExaminedHost, { path, setting }: Violation): Link[] => [
  setting.consumer,
  ...settings.flatMap((one) => (one.path && realPath(one.path) === realPath(path) ? one.consumer : [])),
]

/** Adds the restarts that make a new file count. If the last command fails, whatever still runs must keep running. */
const applied = (host: ExaminedHost, violation: Violation, fix: Fix): Fix =>
  fix.commands.length === 0 || fix.commands.some((command) => command.startsWith('holdfast '))
    ? fix
    : {
        ...fix,
        commands: [
          ...fix.commands.slice(0, -1),
          inOrder([...fix.commands.slice(-1), ...restarts(host, readersOf(host, violation))]),
        ],
        cost: `${fix.cost} ${restartCost(host, readersOf(host, violation))}`,
      }

const isFolder = ({ kind = 'file' }: Setting): boolean =>
  ['directory', 'volume', 'workspace', 'output'].includes(kind)

const permissions: Way = (host, violation) => {
  const { path, problem, setting } = violation
  const { immutable = path, mount } = fileAt(host, path) ?? {}
  const [advice, command] = problem.endsWith('is immutable')
    ? ['Remove the attribute.', sudo('chattr', '-ia', immutable)]
    : problem === 'is not executable'
      ? ['Make it executable.', sudo('chmod', 'a+rx', path)]
      : problem.startsWith('is not readable')
        ? ['Give it to that user.', sudo('chown', String(setting.user), path)]
        : mount && problem.endsWith('is read-only')
          ? [
              'If the disk has no errors, make it writable, also in /etc/fstab.',
              sudo('mount', '-o', 'remount,bind,rw', mount.point),
            ]
          : mount && problem.endsWith('noexec')
            ? ['Allow programs there, also in /etc/fstab.', sudo('mount', '-o', 'remount,exec', mount.point)]
            : []
  return advice && command
    ? applied(host, violation, { advice, commands: [command], cost: noLoss })
    : undefined
}

const leadsToUsable = (host: ExaminedHost, { accepts }: Violation, path: string | undefined): boolean => {
  const file = fileAt(host, path)
  return file !== undefined && accepts(file)
}

/** The setting itself has changed, or the volume or the user through which the pod reads the file. */
const earlierValue: Way = (host, violation) => {
  const { setting, problem } = violation
  const { earlier } = setting
  const isCredential = ({ kind }: Setting): boolean => kind === 'certificate' || kind === 'key'
  // A certificate and its key go back together.
  const partners = changedSettings(host, setting.consumer).filter(
    (one) => isCredential(setting) && isCredential(one),
  )
  if (earlier?.value === null || leadsToUsable(host, violation, earlier?.path))
    return revertFix(host, [...new Set([setting, ...partners])])
  const around = problem.startsWith('is not readable') ? /runAs/ : /^volume/
  const isMoved = !fileAt(host, setting.path) || /^is (missing|not)/.test(problem) || violation.id
  const others = changedSettings(host, setting.consumer).filter(({ key }) => isMoved && around.test(key))
  return others.some((one) => one.earlier?.hasServed) ? revertFix(host, others) : undefined
}

/** An empty directory is no replacement for one with data. */
const usualValue: Way = (host, violation) => {
  const { setting } = violation
  const { value, path } = setting.usual ?? {}
  // The runtime looks its usual programs up by name.
  const isByName = setting.kind === 'binary' && value && !path
  if (!isByName && (!leadsToUsable(host, violation, path) || fileAt(host, path)?.type === 'missing'))
    return undefined
  return editFix(host, [{ setting, to: value }], ', which is the usual value')
}

/** A kubelet must not be newer than the apiserver, and its package may have been upgraded already. */
function isSameVersion({ pods }: ExaminedHost, { version = '' }: HostFile): boolean {
  const minor = /^Kubernetes (v\d+\.\d+\.)/.exec(version)?.[1]
  return !minor || pods.some(({ image }) => image.includes(`:${minor}`))
}

const copy: Way = (host, violation) => {
  const [path, { kind }] = [realPath(violation.path), violation.setting]
  const part = violation.path.slice(path.length)
  const found = host.paths
    .filter((one) => one.copyOf === path && one.type === 'file' && realPath(one.path) === one.path)
    .filter((one) => leadsToUsable(host, violation, `${one.path}${part}`) && isSameVersion(host, one))
    .toSorted(newestFirst)[0]
  // With an older database, containerd would forget containers that still run, and delete newer images.
  if (!found || kind === 'database' || isFolder(violation.setting)) return undefined
  const isBinary = kind === 'binary'
  return applied(host, violation, {
    advice: `Use ${found.path}, ${isBinary ? `which runs (${found.version})` : `a usable copy from ${ago(found.ageSeconds ?? 0)}`}.`,
    commands: [
      ...clear(host, path),
      ...(fileAt(host, path)?.type === 'missing' ? [sudo('mkdir', '-p', folderOf(path))] : []),
      isBinary ? sudo('ln', '-s', found.path, path) : sudo('cp', '-p', found.path, path),
    ],
    cost: isBinary ? noLoss : `Any change to ${path} since that copy was made is lost.`,
  })
}

const recipe: Way = (host, violation, facts) => {
  const fix = recipeFor(host, facts, violation)
  return fix?.commands.some((command) => command.includes(restartKubelet))
    ? fix
    : fix && applied(host, violation, fix)
}

/** The link works without these. */
const isOptional = (setting: Setting): boolean =>
  !isGuard(setting) &&
  /^(--audit-|--tracing-|--oidc-ca|--tls-sni|ExecStartPre|EnvironmentFile|WorkingDirectory)|(BinaryName|runtime_path|base_runtime_spec)$|^(--)?(tls(Cert|PrivateKey)File|image-credential-provider|config-dir)/.test(
    setting.key,
  )

const drop: Way = (host, { setting }) =>
  setting.line && isOptional(setting)
    ? editFix(host, [{ setting, to: null }], ' until you have restored what it names')
    : undefined

const workspace: Way = (host, violation) => {
  const { path, setting } = violation
  const commands = clear(host, path)
  if (!isFolder(setting) || !fileAt(host, path)) return undefined
  // The link may lead to a disk that is not mounted, and etcd would start empty.
  if (setting.consumer === 'etcd' || fileAt(host, path)?.mount?.isReadOnly) return undefined
  return applied(host, violation, {
    advice: `${commands.length > 0 ? 'Move aside what is in its place, and create' : 'Create'} the directory. If a disk belongs there, mount that instead.`,
    commands: [...commands, sudo('mkdir', '-p', setting.kind === 'output' ? folderOf(path) : path)],
    cost: 'The directory starts empty.',
  })
}

const ways: Way[] = [earlierValue, permissions, usualValue, copy, recipe, drop, workspace]

export function wayBack(host: ExaminedHost, facts: Facts, violation: Violation): Fix {
  for (const way of ways) {
    const fix = way(host, violation, facts)
    if (fix) return fix
  }
  const advice = violation.problem.endsWith('container')
    ? 'Correct the path, or add a hostPath volume and a mount for it.'
    : violation.setting.kind === 'binary'
      ? 'Install it again, in the version that the host had.'
      : 'Restore it from a backup or another master, or correct the setting.'
  return { advice: `${advice} Then restart the kubelet.`, commands: [], cost: costs.controlPlane }
}
