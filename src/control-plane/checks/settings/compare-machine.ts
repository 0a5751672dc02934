import { isDeepStrictEqual } from 'node:util'
import { sha256Of } from '../../../base/digest.ts'
import { parseJson } from '../../../base/format.ts'
import { isWithin, normalizePath } from '../../../kube/kubeadm/paths.ts'
import { type Flag, flagsOf, mainContainer, mountsOf, parsePod } from '../../../kube/kubeadm/static-pod.ts'
import { fieldDifferences } from '../../../kube/settings/compare.ts'
import { type ComponentField, componentChange, componentFolder } from '../../../kube/settings/component.ts'
import { kubeletDropIn, kubeletFolder } from '../../../kube/settings/kubelet.ts'
import { machineFiles, sysctlsFile } from '../../../kube/settings/machine-files.ts'
import { literal } from '../../../kube/settings/static-pod.ts'
import { COMPONENTS } from '../../../spec/settings/types.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import { type SettingsRecord, textOf } from '../../../state/store/settings.ts'
import { type MachineState, manifestsOf } from './read-machine.ts'

/** Compares what a machine runs with the settings that it was given. Pure. */

/** What differs, and what could not be compared. */
export type Comparison = Record<'differs' | 'unknown', string[]>

/**
 * The digest of each file that holds declared content, by path. It omits Holdfast's units, whose text depends on the
 * release, and files that a boot script names, because the script may complete them.
 */
export function expectedFiles(record: SettingsRecord, { spec }: ClusterSpec): Map<string, string> {
  const { files = [], bootScripts = [] } = record.settings
  const scripts = bootScripts.map(({ script }) => textOf(record, script))
  const isGenerated = (path: string): boolean =>
    !files.some((file) => file.path === path) &&
    [kubeletFolder, sysctlsFile, '/etc/systemd'].some((own) => isWithin(path, own))
  const { plain, runtime, boot } = machineFiles(record, spec.networking)
  return new Map(
    [...plain, ...runtime, ...boot]
      .filter(({ path }) => !isGenerated(path) && !scripts.some((script) => script.includes(path)))
      .map(({ path, content }) => [path, sha256Of(content)]),
  )
}

export function compareMachine(
  record: SettingsRecord,
  cluster: ClusterSpec,
  state: MachineState,
): Comparison {
  const files = [...expectedFiles(record, cluster)].flatMap(([path, digest]) => {
    const found = state.digests.get(path)
    return found === digest ? [] : `${path} ${found ? 'was changed' : 'is missing'}`
  })
  const parts = [
    ...Object.entries({ ...COMPONENTS, etcd: 'etcd' }).flatMap(([field, program]) =>
      manifestsOf(program).map((path) =>
        compareComponent(record, { field: field as ComponentField, program, path }, cluster, state),
      ),
    ),
    compareProcess('kubelet', record.settings.kubeletExtraArgs ?? [], state, (values) => values.slice(-1)),
    { differs: files, unknown: [] },
    compareSysctls(record.settings.sysctls ?? {}, state),
  ]
  const all = (kind: keyof Comparison): string[] => [...new Set(parts.flatMap((part) => part[kind]))]
  return { differs: all('differs'), unknown: all('unknown') }
}

/** @param running the `kubeletconfig` of kubelet's /configz, which includes its flags */
export function kubeletDifferences({ settings }: SettingsRecord, running: unknown): string[] {
  const fields = { ...kubeletDropIn(settings), apiVersion: null, kind: null }
  return fieldDifferences(fields, running).map((text) => `the kubelet's ${text}`)
}

const none: Comparison = { differs: [], unknown: [] }

/** Settings are idempotent, so an intact manifest already has everything that they would add to it. */
function compareComponent(
  record: SettingsRecord,
  { field, program, path }: { field: ComponentField; program: string; path: string },
  { spec }: ClusterSpec,
  state: MachineState,
): Comparison {
  const text = state.texts.get(path)
  // The machine is no master, or other checks report that the component is stopped.
  if (text === undefined) return none
  const pod = parsePod(text)
  const container = mainContainer(pod, program)
  const [flags, mounts] = [flagsOf(container), mountsOf(pod, container)]
  const { args, envs, volumes, files } = componentChange(field, record, {
    args: flags,
    mounts,
    kubernetesVersion: spec.kubernetesVersion,
    authentication: state.texts.get(`${componentFolder}/authentication.json`),
  })
  const escaped = args.map(({ name, value }) => ({ name, value: literal(value) }))
  const inManifest = [
    ...flagDifferences(escaped, flags),
    ...envs
      .filter(({ name, value }) => {
        const found = container.env?.findLast((one) => one.name === name)
        return !found || (found.value ?? '') !== literal(value)
      })
      .map(({ name }) => `$${name} differs`),
    ...volumes
      .filter(({ hostPath, mountPath, readOnly = false }) => {
        const isAt = (one: { mountPath: string }) => normalizePath(one.mountPath) === normalizePath(mountPath)
        const isReadOnly = container.volumeMounts?.find(isAt)?.readOnly ?? false
        return mounts.find(isAt)?.hostPath !== normalizePath(hostPath) || isReadOnly !== readOnly
      })
      .map(({ name }) => `volume ${name} differs`),
  ].map((difference) => `in the manifest of ${program}, ${difference}`)
  const generated = files
    .filter(
      (file) => !isDeepStrictEqual(parseJson(state.texts.get(file.path) ?? ''), parseJson(file.content)),
    )
    .map((file) => `${file.path} ${state.texts.has(file.path) ? 'was changed' : 'is missing'}`)
  const running = inManifest.length > 0 ? none : compareProcess(program, args, state)
  return { ...running, differs: [...inManifest, ...generated, ...running.differs] }
}

/** @param effective the values that count if a flag is repeated. kubeadm sorts them when it writes a manifest. */
function flagDifferences(
  declared: readonly Flag[],
  found: readonly Flag[],
  effective = (values: string[]): string[] => values.toSorted(),
): string[] {
  return [...new Set(declared.map(({ name }) => name))].flatMap((name) => {
    const [wanted, present] = [declared, found].map((flags) =>
      effective(flags.flatMap((flag) => (flag.name === name ? flag.value : []))),
    )
    if (isDeepStrictEqual(wanted, present)) return []
    return `--${name} is ${present?.join(' and ') || 'not set'} instead of ${wanted?.join(' and ')}`
  })
}

/** A pod may run a program of the same name, so one matching process is enough. */
function compareProcess(
  program: string,
  declared: readonly Flag[],
  { processes }: MachineState,
  effective?: (values: string[]) => string[],
): Comparison {
  if (declared.length === 0) return none
  const [closest] = processes
    .filter((one) => one.program === program)
    .map(({ flags }) => flagDifferences(declared, flags, effective))
    .toSorted((one, other) => one.length - other.length)
  if (!closest) return { differs: [], unknown: [`${program} is not running`] }
  return { differs: closest.map((difference) => `in the running ${program}, ${difference}`), unknown: [] }
}

/** The kernel prints numbers in decimal, separates them with tabs, and joins lists such as `80,81` into ranges. */
function sysctlWords(value: string): string {
  const numbersIn = (word: string): number[] => {
    const [from = 0, to = from] = word.split('-').map(Number)
    return Array.from({ length: Math.min(to - from + 1, 2 ** 16) }, (_, at) => from + at)
  }
  const canonical = (word: string): string => {
    if (/^0x[\da-f]+$/i.test(word)) return String(BigInt(word))
    if (!/^\d+([,-]\d+)+$/.test(word)) return word
    return String([...new Set(word.split(',').flatMap(numbersIn))].sort((one, other) => one - other))
  }
  return value.trim().split(/\s+/).map(canonical).join(' ')
}

function compareSysctls(declared: Record<string, string>, { sysctls }: MachineState): Comparison {
  const differs = Object.entries(declared).flatMap(([name, value]) => {
    const found = sysctls.get(name)
    // Writing fewer numbers than a sysctl has leaves the others as they are.
    if (found === undefined || `${sysctlWords(found)} `.startsWith(`${sysctlWords(String(value))} `))
      return []
    const cause = name.includes('nf_conntrack_') ? ', which kube-proxy sets from kubeProxy.conntrack' : ''
    return `sysctl ${name} is ${found.trim().replaceAll(/\s+/g, ' ')} instead of ${value}${cause}`
  })
  const unread = Object.keys(declared).filter((name) => !sysctls.has(name))
  return { differs, unknown: unread.map((name) => `sysctl ${name} cannot be read`) }
}
