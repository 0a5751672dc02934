import { posix } from 'node:path'
import type { Host } from '../../base/exec/host.ts'
import { type Answers, linesOf, type Probes, runProbes, textOf } from '../../base/exec/probes.ts'
import { isRecent } from '../../core/diagnosis/changes.ts'
import type { ExaminedHost, History, ManifestCopy } from '../../core/diagnosis/facts.ts'
import { keptSuffix, shellWord } from '../../core/diagnosis/finding.ts'
import { violationsOn } from '../../core/diagnosis/references.ts'
import { isComponent, newestFirst, realPath, type Setting } from '../../core/diagnosis/settings.ts'
import { manifestsPath } from '../../core/diagnosis/usual.ts'
import { kubeletPaths } from '../../kube/kubeadm/paths.ts'
import { podEntries, yamlEntries } from './entries.ts'
import type { Redact } from './logs.ts'
import { type Examined, examineFiles, type Wanted } from './read-files.ts'
import { historyProbes, readStored, type Stored } from './read-history.ts'
import { copiesIn, type Manifest, parseManifest } from './read-pods.ts'
import { type Configuration, wantedBy } from './read-settings.ts'
import { type Earlier, hasNoSecret, type Source, withEarlier } from './settings.ts'
import { isDefault } from './stored-objects.ts'

/** Looks for what a troubled host had before: in etcd's database, and in the copies that people and kubeadm leave behind. */

const places = '/etc /root /home /tmp /var/tmp /var/backups /opt /srv /backup /backups'
const programPlaces = '/usr/bin /usr/sbin /usr/local /usr/lib /usr/libexec /opt'

/** Another user could have planted a file that root does not own. Those that a fix has kept are the broken ones. */
const find = (where: string, depth: number, test: string): string =>
  `timeout 2 find ${where} ${where === programPlaces ? '' : '-xdev '}-maxdepth ${depth} \\( -name node_modules -o -name .git -o -name '*${keptSuffix}*' -o -name holdfast-spare -o -path ${manifestsPath} \\) -prune -o -type f -user root ! -perm /022 \\( ${test} \\) -print 2>/dev/null | sort -u | head -n 40`

/** The files that are unusable, and the configuration files that have changed. */
function soughtOn(host: ExaminedHost, { sources }: Configuration): Wanted[] {
  const unusable = violationsOn(host).flatMap(({ path, setting: { kind } }): Wanted[] =>
    !kind || ['directory', 'workspace', 'volume', 'output', 'database'].includes(kind)
      ? []
      : [{ path: realPath(path), kind: path === realPath(path) ? kind : 'kubeconfig' }],
  )
  const changed = [
    ...sources.flatMap(({ consumer, file }) => (!isComponent(consumer) && isRecent(host, file) ? file : [])),
    host.runtime.configFile ?? [],
  ].flat()
  const targets = host.settings.flatMap(({ path, kind }): Wanted[] =>
    path && (kind === 'file' || kind === 'document') && isRecent(host, path) ? [{ path, kind }] : [],
  )
  const texts = changed.map((path): Wanted => ({ path, kind: 'text' }))
  return [...Map.groupBy([...unusable, ...targets, ...texts], ({ path }) => path).values()]
    .flatMap((same) => same.slice(0, 1))
    .slice(0, 20)
}

/** A credential or a document proves where it belongs by its content. Any other copy must be in a directory like the original's. */
function isCopyOf({ path, kind }: Wanted, found: string): boolean {
  const [name, other] = [posix.basename(path), posix.basename(found)]
  if (found === path || !other.startsWith(name) || /\.new$|\.sw.$/.test(other)) return false
  if (kind === 'binary') return true
  const isAlike = posix.basename(posix.dirname(found)).startsWith(posix.basename(posix.dirname(path)))
  const isSuffixed = /^($|[.~_-](?!allow|deny|service|conf$))/.test(other.slice(name.length))
  return isSuffixed && (isAlike || !['file', 'text'].includes(kind ?? ''))
}

function searchProbes(host: ExaminedHost, sought: readonly Wanted[]): Probes {
  const names = (some: readonly Wanted[], ending: string): string =>
    some.map(({ path }) => `-name ${shellWord(`${posix.basename(path)}${ending}`)}`).join(' -o ')
  const [programs, others] = [true, false].map((is) =>
    sought.filter(({ kind }) => (kind === 'binary') === is),
  ) as [Wanted[], Wanted[]]
  const folders = others.map(({ path }) => shellWord(posix.dirname(path))).join(' ')
  const { etcd, pods } = host
  return {
    copies:
      others.length > 0 && `${find(places, 7, names(others, '*'))}; ${find(folders, 1, names(others, '*'))}`,
    programs: programs.length > 0 && find(programPlaces, 4, `-perm -u+x \\( ${names(programs, '')} \\)`),
    manifests: find(
      places.replace('/etc', '/etc/kubernetes'),
      5,
      "-size -100k \\( -name 'etcd*.y*ml*' -o -name 'kube-*.y*ml*' \\)",
    ),
    encryption:
      pods.some(({ crash, errors }) => /crypt|transform/.test(`${crash} ${errors}`)) &&
      `${find(places, 5, "-size -64k \\( -iname '*enc*' -o -path '/etc/kubernetes/*.y*ml*' -o -path '/root/*.y*ml*' \\) ! -path '/etc/[!k]*/*'")} | xargs -r -d '\\n' grep -l 'kind.*EncryptionConfig'`,
    dataFolders:
      etcd &&
      `timeout 2 find /var/lib ${places} /mnt /data -maxdepth 7 \\( -name kubelet -o -name containerd -o -name docker -o -name '*${keptSuffix}*' \\) -prune -o -path '*/member/snap/db' -size +0 -user root ! -samefile ${shellWord(etcd.hasDatabase ? `${etcd.folder}/member/snap/db` : '/dev/null')} -printf '%T@ %p\\n' 2>/dev/null`,
    ...Object.fromEntries(
      programs.map(({ path }) => [
        `package ${path}`,
        `name=$(dpkg-query -S ${shellWord(path)} | cut -d: -f1) && dpkg-query -W -f 'apt-get \${Package}=\${Version}' "$name" 2>/dev/null || rpm -qf --qf 'dnf %{NAME}-%{VERSION}' ${shellWord(path)}`,
      ]),
    ),
  }
}

function reinstallIn(answers: Answers, path: string): string[] | undefined {
  const [, tool, name = ''] = /^(apt-get|dnf) ([\w.+:~=-]+)$/m.exec(textOf(answers, `package ${path}`)) ?? []
  if (!tool) return undefined
  return tool === 'dnf'
    ? ['dnf', 'reinstall', '-y', '--disableexcludes=all', name]
    : ['apt-get', 'install', '--reinstall', '-y', '--allow-change-held-packages', name]
}

/** kubeadm writes these differently on each node. */
const isPerNode = (key: string, value: string): boolean =>
  key === 'containerRuntimeEndpoint' ||
  (key === 'resolvConf' && value === '/etc/resolv.conf') ||
  /^(0s?|)$/.test(value)

interface Past {
  host: ExaminedHost
  stored: Stored
  files: readonly Examined[]
  manifests: readonly (Manifest & ManifestCopy)[]
}

/** The best record of what a file held before, if it has changed. */
function earlierOf(
  { consumer, file, parse, mounts }: Source,
  { host, stored, files, manifests }: Past,
): Earlier | undefined {
  if (mounts && parse !== podEntries) return undefined
  const served = stored.served.find(({ component }) => component === consumer)
  const ageSeconds = host.pods.find((pod) => pod.file === file)?.ageSeconds ?? 0
  if (served && mounts) {
    const { mounts: then } = parseManifest([file, { text: served.text, changedSeconds: 0 }])
    const entries = podEntries(served.text)
    const isKnown = (key: string): boolean =>
      served.isComplete || key.startsWith('--') || entries.some((one) => one.key === key)
    const isNoChange = (key: string, value: string): boolean => isDefault(key, value) || !isKnown(key)
    return ageSeconds > served.ageSeconds
      ? undefined
      : { source: 'the manifest that was last ready', hasServed: true, entries, mounts: then, isNoChange }
  }
  if (!isRecent(host, file)) return undefined
  const manifest = mounts && manifests.find(({ component }) => component === consumer)
  if (manifest)
    return {
      source: manifest.file,
      hasServed: false,
      entries: podEntries(manifest.text),
      mounts: manifest.mounts,
    }
  const [copy] = files
    .filter(({ copyOf, text }) => copyOf === file && text && parse(text).length > 0)
    .sort(newestFirst)
  if (copy?.text) return { source: copy.path, hasServed: false, entries: parse(copy.text) }
  return file === kubeletPaths.config && stored.kubeletConfig
    ? {
        source: 'the kubelet-config ConfigMap',
        hasServed: false,
        entries: yamlEntries(stored.kubeletConfig),
        isNoChange: isPerNode,
      }
    : undefined
}

interface Reading {
  host: Host
  /** Without its past. */
  facts: ExaminedHost
  configuration: Configuration
  manifests: readonly Manifest[]
  redact: Redact
  nowSeconds: number
}

export async function readPast({
  host,
  facts,
  configuration,
  manifests,
  redact,
  nowSeconds,
}: Reading): Promise<{ configuration: Configuration; history: History; copies: ManifestCopy[] }> {
  const sought = soughtOn(facts, configuration)
  const source = {
    database: `${facts.etcd?.hasDatabase ? facts.etcd.folder : '/var/lib/etcd'}/member/snap/db`,
    node: facts.name,
  }
  const answers = await runProbes(host, { ...historyProbes(source), ...searchProbes(facts, sought) })
  const paths = ['copies', 'programs'].flatMap((name) => linesOf(answers, name))
  const wanted: Wanted[] = [
    ...sought.flatMap((one) =>
      paths.flatMap((path) => (isCopyOf(one, path) ? { path, kind: one.kind, copyOf: one.path } : [])),
    ),
    ...linesOf(answers, 'encryption').map((path): Wanted => ({ path, kind: 'document' })),
    ...linesOf(answers, 'manifests').map((path): Wanted => ({ path, kind: 'text' })),
  ]
  const [stored, found] = await Promise.all([
    readStored(host, source, answers, nowSeconds),
    examineFiles(host, wanted, nowSeconds),
  ])
  const isManifest = ({ path }: Examined): boolean => linesOf(answers, 'manifests').includes(path)
  const copies = copiesIn(found.filter(isManifest), manifests, facts.etcd?.folder)
  const history: History = {
    ...stored,
    served: stored.served.map(({ component, text, isComplete }) => {
      const { image } = parseManifest([`${component}.yaml`, { text, changedSeconds: 0 }])
      const isPrintable = isComplete && hasNoSecret(podEntries(text)) && redact(text) === text
      return { component, image, lines: isPrintable ? text.trimEnd().split('\n') : undefined }
    }),
    kubeletConfig:
      stored.kubeletConfig && !/Header/.test(stored.kubeletConfig)
        ? stored.kubeletConfig.trimEnd().split('\n')
        : undefined,
    dataFolders: linesOf(answers, 'dataFolders').flatMap((line) => {
      const [, at, path] = /^(\d+)\S* (.*)\/member\/snap\/db$/.exec(line) ?? []
      return path ? { path, ageSeconds: nowSeconds - Number(at) } : []
    }),
  }
  const files = [
    ...configuration.files.map((file) => ({ ...file, reinstall: reinstallIn(answers, file.path) })),
    ...found.filter(
      (file) => !isManifest(file) && !configuration.files.some(({ path }) => path === file.path),
    ),
  ]
  const past = { host: { ...facts, history }, stored, files, manifests: copies }
  const settings = configuration.sources.reduce((all: Setting[], one) => {
    const earlier = one.entries.length > 0 ? earlierOf(one, past) : undefined
    return earlier ? withEarlier(all, one, earlier) : all
  }, configuration.settings)
  const more = await examineFiles(
    host,
    wantedBy(
      settings.filter(({ earlier }) => earlier),
      files,
    ),
    nowSeconds,
  )
  const sameAsServed = ({ component, text }: Manifest): boolean | undefined => {
    const served = stored.served.find((one) => one.component === component)
    const pairsOf = (one: string): string =>
      podEntries(one)
        .flatMap(({ key, value }) => (isDefault(key, value) ? [] : `${key}=${value}`))
        .sort()
        .join('\n')
    return served && pairsOf(served.text) === pairsOf(text)
  }
  return {
    configuration: { ...configuration, settings, files: [...files, ...more] },
    history,
    copies: copies.map((copy) => ({
      name: copy.name,
      file: copy.file,
      image: copy.image,
      ageSeconds: copy.ageSeconds,
      hasServed: sameAsServed(copy),
    })),
  }
}
