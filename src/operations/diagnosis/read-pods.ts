import { posix } from 'node:path'
import { ports } from '../../base/constants.ts'
import { messageOf, tryCall } from '../../base/errors.ts'
import { type Answers, filesIn, type PrintedFile, type Probes, printFiles } from '../../base/exec/probes.ts'
import { manifestsFolder } from '../../control-plane/kubeadm/host/paths.ts'
import type { Listener, ManifestCopy, Pod } from '../../core/diagnosis/facts.ts'
import { shellWord } from '../../core/diagnosis/finding.ts'
import type { Component } from '../../core/diagnosis/settings.ts'
import { masterManifests } from '../../core/plan/host-node.ts'
import {
  dataFolderIn,
  type Flag,
  flagsOf,
  hostIn,
  type Mount,
  mainContainer,
  mountsOf,
  parsePod,
  type StaticPod,
} from '../../kube/kubeadm/static-pod.ts'
import { junkIn } from './entries.ts'
import { containerLines, kubeletSays, type LogLine, podLog, type Redact, since } from './logs.ts'

/** The facts about static pods. Their manifests may hold secrets, so only a few values are kept. */

export interface Manifest extends PrintedFile {
  name: string
  component: Component | undefined
  file: string
  error: string | undefined
  image: string
  flags: Flag[]
  mounts: Mount[]
  /** Values that must not appear in the facts. */
  secrets: string[]
  duplicates: string[]
}

function contentOf(text: string, name: string) {
  if (junkIn(text)) throw new Error(junkIn(text))
  const pod = parsePod(text) as StaticPod & { kind?: string; metadata?: { name?: unknown } }
  if (pod.kind !== 'Pod' || !pod.spec?.containers?.length)
    throw new Error('it does not declare a Pod with a container')
  const main = mainContainer(pod, name)
  const [flags, mounts] = [flagsOf(main), mountsOf(pod, main)]
  return {
    ...(typeof pod.metadata?.name === 'string' && { name: pod.metadata.name }),
    image: String(main.image ?? ''),
    flags,
    mounts,
    secrets: [...(main.env ?? []), ...flags].flatMap((one) =>
      /passw|secret|token|key/i.test(one.name) &&
      typeof one.value === 'string' &&
      /^[^/]/.test(one.value) &&
      !/^(true|false|[\d.]+\w?)$/.test(one.value)
        ? one.value
        : [],
    ),
  }
}

export function parseManifest([file, printed]: [string, PrintedFile]): Manifest {
  const base = posix.basename(file).replace(/\..*/, '')
  const empty = {
    image: '',
    flags: [],
    mounts: [],
    secrets: [],
    duplicates: [],
    error: undefined,
  }
  let manifest: Omit<Manifest, 'component'>
  try {
    manifest = { ...printed, ...empty, file, name: base, ...contentOf(printed.text, base) }
  } catch (error) {
    const { pos: [offset] = [] } = error as { pos?: number[] }
    const line = offset === undefined ? '' : ` (line ${printed.text.slice(0, offset).split('\n').length})`
    manifest = { ...printed, ...empty, file, name: base, error: `${messageOf(error).slice(0, 200)}${line}` }
  }
  return {
    ...manifest,
    component: masterManifests.find((one) => one === manifest.name.replace(/-main$/, '')),
  }
}

export const podProbes: Probes = { manifests: printFiles(`${manifestsFolder}/*`) }

/** One for each pod. kubelet ignores a file that it cannot parse, unless it is the only one. */
export function manifestsIn(first: Answers): Manifest[] {
  const all = [...filesIn(first, 'manifests')].map(parseManifest)
  return [...Map.groupBy(all, ({ name }) => name).values()].flatMap((same) => {
    const own =
      same.find(({ file, name }) => file === `${manifestsFolder}/${name}.yaml`) ??
      same.find(({ error }) => !error)
    const duplicates = same.flatMap(({ file, text, error }) => (error || text === own?.text ? [] : file))
    return own ? { ...own, duplicates } : []
  })
}

export const flagOf = (manifest: Manifest | undefined, name: string): string | undefined =>
  manifest?.flags.findLast((flag) => flag.name === name)?.value

export function portOf(manifest: Manifest): number | undefined {
  const { component, name } = manifest
  if (name.startsWith('etcd'))
    return Number(/:(\d+)/.exec(flagOf(manifest, 'listen-client-urls') ?? '')?.[1] ?? ports.etcd.main.client)
  if (!component || component === 'etcd') return undefined
  return (
    Number(flagOf(manifest, 'secure-port')) || ports[component === 'kube-apiserver' ? 'apiserver' : component]
  )
}

/** Another program may have its port, such as the service of an etcd package, and the kernel keeps 15 characters of a name. */
export const isListening = (manifest: Manifest, listeners: readonly Listener[]): boolean =>
  listeners.some(
    ({ port, program, unit }) =>
      port === portOf(manifest) &&
      unit !== 'etcd.service' &&
      program !== '' &&
      manifest.name.startsWith(program),
  )

export function podFollowUps(manifests: readonly Manifest[]): Probes {
  // Only static pods have a UID without dashes.
  const logsOf = (name: string): string =>
    `$(ls -t /var/log/pods/*_${shellWord(name)}-*/*/*.log 2>/dev/null | grep -E '_[0-9a-f]+/[^/]+/[^/]+$' | head -n 2)`
  const urls = manifests.flatMap(({ component, flags }) =>
    flags.flatMap(({ name, value }) => (component && /-(servers|urls)$/.test(name) ? value.split(',') : [])),
  )
  const names = urls.map((url) => hostIn(url)).filter((name) => /^[a-z][\w.-]*$/.test(name))
  return Object.fromEntries([
    ...manifests.map(({ name }) => [`log ${name}`, printFiles(logsOf(name), 'tail -c 65536')]),
    // The host's other sources of names, such as nss-myhostname, are not in a pod.
    ...names.map((name) => [
      `name ${name}`,
      `timeout 2 getent -s ${name === 'localhost' ? 'files' : "'files dns'"} hosts ${name} >/dev/null; echo $?`,
    ]),
  ])
}

/** getent exits with 2 if there is no such name. */
export const unresolvedIn = (second: Answers): string[] =>
  [...second].flatMap(([probe, { text }]) =>
    probe.startsWith('name ') && text === '2' ? probe.slice('name '.length) : [],
  )

interface Reading {
  second: Answers
  listeners: readonly Listener[]
  kubeletLog: readonly LogLine[]
  redact: Redact
  nowSeconds: number
}

const startFailure =
  /MountVolume\.\S+ failed.*|(CreateContainer\w*Error|RunContainerError|CreatePodSandboxError|ErrImage\w+|ImagePullBackOff|InvalidImageName).*|Failed to admit pod.*|(?<="Error syncing pod, skipping" err=)(?!.*(CrashLoopBackOff|context canceled)).*/

export function podFacts(
  manifest: Manifest,
  { second, listeners, kubeletLog, redact, nowSeconds }: Reading,
): Pod {
  const { name, component, file, changedSeconds } = manifest
  const port = portOf(manifest)
  const isRunning = port === undefined ? undefined : isListening(manifest, listeners)
  const runs = [...filesIn(second, `log ${name}`).values()].map((log) => containerLines(log.text, redact))
  const log = podLog({ runs, isRunning, changedSeconds }, nowSeconds)
  // A container that has run since then has overcome an earlier error.
  const said = since(Math.max(changedSeconds, runs[0]?.[0]?.atSeconds ?? 0), kubeletLog)
  return {
    ...{ name, component, file, port, isRunning, ...log },
    image: manifest.image,
    duplicates: manifest.duplicates,
    ageSeconds: nowSeconds - changedSeconds,
    manifestError:
      (manifest.error && redact(manifest.error)) ??
      kubeletSays(said, `"${file}"`, /(?<=Could not process manifest file" err=).*(?= path=)/),
    mounts: manifest.mounts.map(({ hostPath, mountPath }) => ({ hostPath, mountPath })),
    startError: isRunning ? undefined : kubeletSays(said, `${name}-`, startFailure),
  }
}

const encryptionFlag = 'encryption-provider-config'

/** @param dataFolder an etcd manifest for another one would take the cluster back in time */
export const copiesIn = (
  found: readonly { path: string; text?: string | undefined; ageSeconds?: number | undefined }[],
  manifests: readonly Manifest[],
  dataFolder: string | undefined,
): (Manifest & ManifestCopy)[] =>
  found
    .map(({ path, text = '', ageSeconds = 0 }) => ({
      ...parseManifest([path, { text, changedSeconds: 0 }]),
      ageSeconds,
    }))
    .filter(
      ({ component, error, text }) => component && !error && !manifests.some((one) => one.text === text),
    )
    .filter(
      (one) =>
        one.component !== 'etcd' ||
        (tryCall(() => dataFolderIn({ etcd: one.text })) === dataFolder && !flagOf(one, 'force-new-cluster')),
    )
    // Without this flag, the apiserver cannot read encrypted Secrets.
    .filter((copy) =>
      manifests.every(
        (one) => one.name !== copy.name || !flagOf(one, encryptionFlag) || flagOf(copy, encryptionFlag),
      ),
    )
    .toSorted((one, other) => one.ageSeconds - other.ageSeconds)
