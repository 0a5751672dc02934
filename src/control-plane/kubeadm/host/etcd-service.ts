import { posix } from 'node:path'
import { parseEnv } from 'node:util'
import { ports } from '../../../base/constants.ts'
import type { Host } from '../../../base/exec/host.ts'
import { parseKubernetesYaml } from '../../../base/kubernetes-yaml.ts'
import { isObject } from '../../../base/shape.ts'
import { flagsOf, hostIn } from '../../../kube/kubeadm/static-pod.ts'
import { unitFile } from './paths.ts'
import { parsePrinted, printing, readFiles } from './read-files.ts'

/** Reads an etcd that systemd runs. Its installer may rewrite the settings at any time, so they are never stored. */

/** etcd's settings by the names of its flags, wherever they come from. */
export type EtcdSettings = Readonly<Record<string, string>>

export interface EtcdService {
  unit: string
  binary: string
  user: string
  /** Has the defaults for the name and the URLs, and absolute paths. */
  settings: EtcdSettings
  /** The unit, its drop-ins, and the files that hold the settings. */
  files: string[]
  /** Set if the unit does not run etcd itself: `Docker`, `Podman`, `nerdctl` or `a script`. */
  wrapper?: string | undefined
}

/** While this drop-in exists, the unit cannot start. */
export const blockFile = (unit: string): string => unitFile(`${unit}.d/zz-holdfast-recovery.conf`)

const properties = 'Id,User,ExecStart,Environment,EnvironmentFiles,WorkingDirectory,FragmentPath,DropInPaths'

/** Newer versions of systemctl fail silently if no unit matches. A template cannot be shown. */
const listUnits = `${printing}
listed=$(systemctl list-unit-files --no-legend 'etcd*.service' 2>&1) || [ -z "$listed" ] || { echo "$listed" >&2; exit 1; }
for unit in $(echo "$listed" | grep -o '^etcd[^ ]*' | grep -vF '@.'); do
  shown=$(systemctl show --property=${properties} "$unit") || exit
  text "$unit" "$shown"
done`

/**
 * The service that serves clients on etcd's usual port, running or not. One for events has another port.
 * @throws HostCommandError if systemd does not respond, because a host without a service counts as reinstalled
 */
export async function readEtcdService(host: Host): Promise<EtcdService | undefined> {
  const { stdout } = await host.run(['sh', '-c', listUnits])
  for (const shown of parsePrinted(stdout).values()) {
    const unit = parseUnit(shown)
    if (!unit.binary) continue
    const environment = await readFiles(host, unit.environmentFiles)
    const given = givenSettings(unit, environment)
    const config = given['config-file'] && posix.resolve(unit.folder, given['config-file'])
    // With a configuration file, etcd ignores its flags and variables (etcdmain/config.go).
    const own = config ? settingsInConfig((await readFiles(host, [config])).get(config) ?? '') : given
    if (!own['listen-client-urls']?.includes(`:${ports.etcd.main.client}`)) continue
    const head = await host.run(['sh', '-c', 'head -c 4096 "$1" | tr -cd "[:print:]\\n"', 'sh', unit.binary])
    return {
      unit: unit.name,
      binary: unit.binary,
      user: unit.user,
      settings: withDefaults(own, unit.folder),
      files: [...unit.files, ...unit.environmentFiles.filter((path) => environment.has(path))].concat(
        config || [],
      ),
      wrapper: wrapperOf(unit, head.stdout),
    }
  }
  return undefined
}

interface Unit {
  name: string
  user: string
  /** Its working directory. */
  folder: string
  binary: string
  /** Its arguments, with variables still in place. */
  words: string[]
  environment: Record<string, string>
  environmentFiles: string[]
  files: string[]
}

/** @param shown the output of `systemctl show` */
function parseUnit(shown: string): Unit {
  const all = (name: string): string[] =>
    shown.split('\n').flatMap((line) => (line.startsWith(`${name}=`) ? line.slice(name.length + 1) : []))
  const one = (name: string): string => all(name)[0] ?? ''
  const [, binary = '', line = ''] =
    /path=(\S+) ; argv\[\]=\S+(.*?) ; ignore_errors=/.exec(one('ExecStart')) ?? []
  const assignments = [...one('Environment').matchAll(/"(\w+)=((?:[^"\\]|\\.)*)"|(\w+)=(\S*)/g)]
  return {
    name: one('Id'),
    user: one('User') || 'root',
    folder: /\/.*/.exec(one('WorkingDirectory'))?.[0] ?? '/',
    binary,
    words: line.split(' ').filter(Boolean),
    environment: Object.fromEntries(assignments.map((found) => [found[1] ?? found[3], found[2] ?? found[4]])),
    environmentFiles: all('EnvironmentFiles').map((entry) => entry.replace(/ \(ignore_errors=.*/, '')),
    files: [one('FragmentPath'), ...one('DropInPaths').split(' ')].filter(
      (path) => path && path !== blockFile(one('Id')),
    ),
  }
}

/** Environment files override `Environment=`, and later ones earlier ones (systemd.exec). */
function givenSettings(unit: Unit, texts: ReadonlyMap<string, string>): EtcdSettings {
  const fromFiles = unit.environmentFiles.map((path) =>
    parseEnv((texts.get(path) ?? '').replaceAll('\\\n', '')),
  )
  const variables: Record<string, string> = Object.assign({}, unit.environment, ...fromFiles)
  // Only a variable without braces is split into words (systemd.service).
  const command = unit.words.flatMap((word) =>
    /^\$\w+$/.test(word)
      ? (variables[word.slice(1)] ?? '').split(/\s+/).filter(Boolean)
      : word.replaceAll(/\$\{(\w+)\}/g, (_, name: string) => variables[name] ?? ''),
  )
  return Object.fromEntries([
    ...Object.entries(variables)
      .filter(([name, value]) => name.startsWith('ETCD_') && value !== '')
      .map(([name, value]) => [name.slice('ETCD_'.length).toLowerCase().replaceAll('_', '-'), value]),
    ...flagsOf({ command }).map(({ name, value }) => [name, value]),
  ])
}

const sections: Record<string, string> = {
  'client-transport-security': '',
  'peer-transport-security': 'peer-',
}

function settingsInConfig(text: string): EtcdSettings {
  const flatten = (value: unknown, prefix: string): [string, string][] =>
    Object.entries(isObject(value) ? value : {}).flatMap(([name, one]): [string, string][] => {
      if (isObject(one)) return flatten(one, sections[name] ?? `${name}.`)
      return String(one ?? '') === '' ? [] : [[prefix + name, String(one)]]
    })
  return Object.fromEntries(flatten(parseKubernetesYaml(text), ''))
}

function withDefaults(own: EtcdSettings, folder: string): EtcdSettings {
  const { name = 'default' } = own
  const all = {
    name,
    'data-dir': `${name}.etcd`,
    'initial-advertise-peer-urls': `http://localhost:${ports.etcd.main.peer}`,
    ...own,
  }
  return Object.fromEntries(
    Object.entries(all).map(([key, value]) => [
      key,
      /-(dir|file)$/.test(key) ? posix.resolve(folder, value) : value,
    ]),
  )
}

const runtimes = { docker: 'Docker', podman: 'Podman', nerdctl: 'nerdctl' }

/** @param head the printable characters at the start of the unit's program */
function wrapperOf({ binary, words }: Unit, head: string): string | undefined {
  if (!head.startsWith('#!') && posix.basename(binary).startsWith('etcd')) return undefined
  const text = [binary, ...words, head.startsWith('#!') ? head : ''].join(' ')
  return Object.entries(runtimes).find(([program]) => text.includes(program))?.[1] ?? 'a script'
}

/** The hosts in a member's own client and peer URLs. Pure. */
export const addressesOfService = ({ settings }: Pick<EtcdService, 'settings'>): string[] =>
  ['advertise-client-urls', 'initial-advertise-peer-urls'].flatMap(
    (name) => settings[name]?.split(',').map(hostIn) ?? [],
  )

/** The members that it was set up with. etcd ignores this list once it has data, so it may be outdated. Pure. */
export const initialMembers = ({
  settings,
}: Pick<EtcdService, 'settings'>): { name: string; peerUrl: string }[] =>
  [...(settings['initial-cluster'] ?? '').matchAll(/([^,=]+)=([^,]+)/g)].map(
    ([, name = '', peerUrl = '']) => ({
      name,
      peerUrl,
    }),
  )

/** The certificates and keys that its settings name. Pure. */
export const tlsFilesOf = ({ settings }: Pick<EtcdService, 'settings'>): string[] => [
  ...new Set(
    Object.entries(settings).flatMap(([name, path]) => (/(cert|key|ca)-file$/.test(name) ? path : [])),
  ),
]
