import type { Problem } from '../../common/errors.ts'
import { error, warning } from '../../common/problems.ts'
import { isObject } from '../../common/shape.ts'
import { inputLimits, type Source } from '../input.ts'
import { andList } from '../nearest.ts'
import { valueAt } from '../schema-problems.ts'
import type { YamlDocument } from '../yaml-source.ts'
import { clusterDocument, taintedMasters } from './common.ts'
import { contextOf } from './context.ts'
import { type TranslateOptions, type Translation, translated } from './fields.ts'
import { kubespraySettings } from './kubespray-settings.ts'

/** Ansible's inventories: https://docs.ansible.com/ansible/latest/inventory_guide/intro_inventory.html */

type Variables = Record<string, unknown>

interface InventoryHost {
  groups: Set<string>
  variables: Variables
}

const entriesAt = (value: unknown, key: string): [string, unknown][] => {
  const found = valueAt(value, [key])
  return isObject(found) ? Object.entries(found) : []
}

/** Each definition of a group. Groups can be defined at the top and among the children of others. */
const groupsIn = (entries: readonly [string, unknown][]): [string, unknown][] =>
  entries.flatMap(([name, group]) => [
    [name.replaceAll('-', '_'), group],
    ...groupsIn(entriesAt(group, 'children')),
  ])

const controlPlanes = ['kube_control_plane', 'kube_master']

export const isInventory = (value: unknown): boolean =>
  isObject(value) &&
  !('kind' in value) &&
  groupsIn(Object.entries(value)).some(([name]) => controlPlanes.includes(name))

/** A host's own variables override those of its groups, and these override those of `all`. */
function hostsIn(inventory: unknown): Map<string, InventoryHost> {
  const definitions = groupsIn(isObject(inventory) ? Object.entries(inventory) : [])
  const listed = definitions.flatMap(([group, one]) =>
    entriesAt(one, 'hosts').map(([name, own]) => ({ name, group, own })),
  )
  const parentsOf = (child: string): string[] =>
    definitions.flatMap(([name, one]) =>
      entriesAt(one, 'children').some(([other]) => other.replaceAll('-', '_') === child) ? [name] : [],
    )
  const variablesOf = (group: string): [string, unknown][] =>
    definitions.flatMap(([name, one]) => (name === group ? entriesAt(one, 'vars') : []))
  return new Map(
    [...Map.groupBy(listed, ({ name }) => name)].map(([name, places]) => {
      const groups = new Set(places.map(({ group }) => group).filter((group) => group !== 'all'))
      for (const group of groups)
        for (const parent of parentsOf(group)) if (parent !== 'all') groups.add(parent)
      const inherited = ['all', ...[...groups].reverse()].flatMap(variablesOf)
      const own = places.flatMap((place) => (isObject(place.own) ? Object.entries(place.own) : []))
      return [name, { groups, variables: Object.fromEntries([...inherited, ...own]) }]
    }),
  )
}

/** Ansible has an older name for each. */
const login = {
  address: ['ansible_host', 'ansible_ssh_host'],
  user: ['ansible_user', 'ansible_ssh_user'],
  port: ['ansible_port', 'ansible_ssh_port'],
  identityFile: ['ansible_ssh_private_key_file', 'ansible_private_key_file'],
}
const needless = /^(etcd_member_name|ansible_become(_user|_method)?|ansible_python_interpreter)$/

function loginOf(name: string, { variables }: InventoryHost) {
  const read = (field: keyof typeof login): string | undefined =>
    login[field]
      .map((key) => variables[key])
      .find((value) => typeof value === 'string' || typeof value === 'number')
      ?.toString()
  const port = read('port')
  return {
    address: read('address') ?? name,
    user: read('user'),
    port: port && /^\d+$/.test(port) ? Number(port) : port,
    identityFile: read('identityFile'),
  }
}

/** An inventory of Kubespray becomes a cluster on the same hosts. */
export function fromKubespray(
  document: YamlDocument,
  { name = 'kubespray', ignore = [] }: TranslateOptions,
): Translation {
  const all = [...hostsIn(document.value)]
  const isIn = ({ groups }: InventoryHost, ...names: string[]): boolean =>
    names.some((one) => groups.has(one))
  const isMaster = (host: InventoryHost): boolean => isIn(host, ...controlPlanes, 'etcd')
  const used = all.filter(([, host]) => isMaster(host) || isIn(host, 'kube_node'))
  const namesOf = (fits: (host: InventoryHost) => boolean): string[] =>
    used.filter(([, host]) => fits(host)).map(([one]) => one)
  const promoted = namesOf((host) => isMaster(host) && !isIn(host, ...controlPlanes))
  const working = used.some(([, host]) => !isMaster(host))
    ? namesOf((host) => isMaster(host) && isIn(host, 'kube_node'))
    : []
  const bastion = all.find((one) => one[0] === 'bastion' && !used.includes(one))
  const via = bastion && loginOf(...bastion)
  const jump = via && `${via.user ? `${via.user}@` : ''}${via.address}${via.port ? `:${via.port}` : ''}`
  const hosts = used.map(([one, host]) => ({
    name: one,
    role: isMaster(host) ? 'master' : 'node',
    ...loginOf(one, host),
    jump,
  }))
  const context = contextOf('hosts', {}, { ignore })
  const { settings, understood } = kubespraySettings(
    document,
    used.map(([, host]) => ({ isMaster: isMaster(host), variables: host.variables })),
    context,
  )
  const problems: Problem[] = [
    warning(
      '',
      'only the inventory is read, not group_vars or host_vars',
      'Check the output of --dry-run. If the cluster is running, use `holdfast adopt` instead.',
    ),
    ...(promoted.length > 0
      ? [
          warning(
            'etcd',
            `etcd runs on masters, so ${andList(promoted)} will have a control plane too`,
            'To avoid that, change the group etcd.',
          ),
        ]
      : []),
    ...(working.length > 0
      ? [warning('kube_node', `${andList(working)} will run no ordinary pods`, taintedMasters)]
      : []),
    ...variableProblems(used, [...ignore, ...understood]),
  ]
  return {
    documents: [translated(document, clusterDocument(name, { cloud: 'hosts', hosts, ...settings }))],
    problems: [...problems.map((problem) => ({ ...problem, ...document.locate([]) })), ...context.problems()],
  }
}

/** Values are never shown, because some are passwords. */
function variableProblems(hosts: readonly [string, InventoryHost][], ignore: readonly string[]): Problem[] {
  const isAddress = (key: string): boolean => ['ip', 'access_ip'].includes(key)
  const left = hosts.flatMap(([name, host]) =>
    Object.entries(host.variables)
      .filter(([key, value]) => !(isAddress(key) && value === loginOf(name, host).address))
      .map(([key]) => key),
  )
  const known = [...Object.values(login).flat(), ...ignore]
  return [...new Set(left)]
    .filter((key) => !known.includes(key) && !needless.test(key))
    .map((key) => {
      if (isAddress(key))
        return warning(
          key,
          `${key} is dropped`,
          'Nodes use the address that SSH connects to, or the one of their default route.',
        )
      if (key.startsWith('ansible_'))
        return warning(
          key,
          `${key} is dropped`,
          'Holdfast logs in with a key and ~/.ssh/config, and needs sudo without a password.',
        )
      return error(
        key,
        `${key} cannot be translated`,
        `Settings must be the same for all hosts, without templates. To drop it, add --ignore ${key}.`,
      )
    })
}

/** Reads the INI form into the YAML one. Undefined for any other file. */
export function readIniInventory({
  text,
  file,
}: Source): { documents: YamlDocument[]; problems: Problem[] } | undefined {
  if (!/^\[kube[_-](control[_-]plane|master)(:children)?\]/m.test(text)) return undefined
  const groups = new Map<string, Record<string, Map<string, unknown>>>()
  let [group, part] = ['all', 'hosts']
  const lines = text
    .split('\n')
    .map((one) => one.replace(/(^|\s)[#;].*/, '').trim())
    .filter(Boolean)
  const start = { file, line: 1, column: 1 }
  if (lines.length > inputLimits.entries) {
    const problem = error(
      '',
      `the inventory has more than ${inputLimits.entries} entries`,
      'Check that this is the right file.',
    )
    return { documents: [], problems: [{ ...problem, ...start }] }
  }
  for (const line of lines) {
    const heading = /^\[([^:\]]+)(?::(vars|children))?\]$/.exec(line)
    if (heading) [group, part] = [heading[1] ?? '', heading[2] ?? 'hosts']
    const parts = groups.get(group) ?? {}
    const entries = parts[part] ?? new Map<string, unknown>()
    groups.set(group, { ...parts, [part]: entries })
    if (heading) continue
    const pairs = [...line.matchAll(/(?<!\w)(\w+) *= *(?:"([^"]*)"|'([^']*)'|(\S*))/g)].map(
      ([, key = '', ...values]) => [key, values.join('')] as const,
    )
    if (part === 'vars') for (const [key, value] of pairs) entries.set(key, value)
    else {
      const [, name = line, port] = /^(\S+?)(?::(\d+))?(?:\s|$)/.exec(line) ?? []
      const former = entries.get(name) as Variables | undefined
      entries.set(name, { ...former, ...(port && { ansible_port: port }), ...Object.fromEntries(pairs) })
    }
  }
  const plain = (parts: Record<string, Map<string, unknown>>): object =>
    Object.fromEntries(Object.entries(parts).map(([name, entries]) => [name, Object.fromEntries(entries)]))
  const value = Object.fromEntries([...groups].map(([name, parts]) => [name, plain(parts)]))
  return { documents: [{ value, locate: () => start }], problems: [] }
}
