import { error, type Problem, warning } from '../../base/errors.ts'
import { isObject } from '../../base/shape.ts'
import { andList } from '../../spec/nearest.ts'
import type { Translation } from '../../spec/parse.ts'
import type { Path, YamlDocument } from '../../spec/yaml-source.ts'
import {
  groupsIn,
  groupVariablesIn,
  hostsIn,
  type InventoryHost,
  isTemplate,
  shapeProblems,
} from './ansible-inventory.ts'
import { clusterDocument, entryOf, hasVariable, keyPathOf, taintedMasters, variableError } from './common.ts'
import { type TranslateOptions, translated } from './fields.ts'
import { kubespraySettings } from './kubespray-settings.ts'

const controlPlanes = ['kube_control_plane', 'kube_master']

export const isInventory = (value: unknown): boolean =>
  isObject(value) && !('kind' in value) && groupsIn(value).some(({ name }) => controlPlanes.includes(name))

/** A problem and its location in the inventory. */
type Found = [Problem, Path]

const isIn = ({ groups }: InventoryHost, ...names: string[]): boolean => names.some((one) => groups.has(one))
const isMaster = (host: InventoryHost): boolean => isIn(host, ...controlPlanes, 'etcd')

/** Translates a Kubespray inventory to a cluster on the same hosts. */
export function fromKubespray(document: YamlDocument, options: TranslateOptions): Translation {
  const misshapen = shapeProblems(document)
  if (misshapen.length > 0) return { documents: [], problems: misshapen }
  const all = hostsIn(document.value)
  const used = all.filter((host) => isMaster(host) || isIn(host, 'kube_node'))
  // Kubespray takes the first host of this group (roles/bastion-ssh-config).
  const bastion = all.find((host) => isIn(host, 'bastion')) ?? all.find(({ name }) => name === 'bastion')
  const logins = bastion && !used.includes(bastion) ? [...used, bastion] : used
  const unreadable = logins.flatMap(loginProblems)
  const via = bastion && loginOf(bastion)
  const jump = via && `${via.user ? `${via.user}@` : ''}${via.address}${via.port ? `:${via.port}` : ''}`
  const hosts = used.map((host) => ({
    name: host.name,
    role: isMaster(host) ? 'master' : 'node',
    ...loginOf(host),
    jump: host === bastion ? undefined : jump,
  }))
  const { settings, understood, problems } = kubespraySettings(document, used.filter(isMaster), used, options)
  const known = [...(options.ignore ?? []), ...understood]
  const found: Found[] = [
    [
      warning(
        '',
        'only the inventory is read, not group_vars or host_vars',
        'Check the output of --dry-run. If the cluster is running, use `holdfast host adopt` instead.',
      ),
      [],
    ],
    ...unreadable,
    ...roleProblems(used),
    ...used.flatMap((host) => variableProblems(host, known)),
    ...(bastion ? bastionProblems(bastion, used) : []),
    ...skippedProblems(document.value, all, logins),
  ]
  const once = new Map(found.toReversed().map((one) => [`${one[0].path} ${one[0].message}`, one]))
  const cluster = clusterDocument(options.name ?? 'kubespray', { cloud: 'hosts', hosts, ...settings })
  return {
    documents: unreadable.some(([{ severity }]) => severity === 'error')
      ? []
      : [translated(document, cluster)],
    problems: [
      ...[...once.values()]
        .toReversed()
        .map(([problem, path]) => ({ ...problem, ...document.locate(path, 'key') })),
      ...problems,
    ],
  }
}

/** Each variable also has a legacy name in Ansible. */
const login = {
  address: ['ansible_host', 'ansible_ssh_host'],
  user: ['ansible_user', 'ansible_ssh_user'],
  port: ['ansible_port', 'ansible_ssh_port'],
  identityFile: ['ansible_ssh_private_key_file', 'ansible_private_key_file'],
}
const loginNames = Object.values(login).flat()

const givenOf = ({ variables }: InventoryHost, names: readonly string[]) =>
  names.flatMap((name) => {
    const one = variables.get(name)
    return one && one.value !== null && one.value !== '' ? { ...one, name } : []
  })

function loginOf(host: InventoryHost) {
  const read = (field: keyof typeof login): string | undefined =>
    givenOf(host, login[field])[0]?.value?.toString()
  const port = read('port')
  return {
    address: read('address') ?? host.name,
    user: read('user'),
    port: port && /^\d+$/.test(port) ? Number(port) : port,
    identityFile: keyPathOf(read('identityFile')),
  }
}

/** These fields have an equivalent, so `--ignore` does not apply. */
function loginProblems(host: InventoryHost): Found[] {
  if (/\[\w+:\w+(:\d+)?\]/.test(host.name))
    return [[error(host.name, 'host ranges are not expanded', 'List one host per line.'), host.path]]
  return Object.values(login).flatMap((names) =>
    givenOf(host, names).flatMap(({ name, value, path }, _, [first]): Found[] => {
      if (isTemplate(value))
        return [[error(name, 'templates are not evaluated', 'Use a literal value.'), path]]
      if (typeof value === 'object') return [[error(name, 'must be text', 'Use a single value.'), path]]
      if (names === login.identityFile && hasVariable(keyPathOf(String(value))))
        return [[variableError(name), path]]
      // In a vars section, Ansible also treats a trailing comment as part of the value.
      if (/\s[#;]\s/.test(String(value)))
        return [[error(name, 'the value includes a comment', 'Move the comment to its own line.'), path]]
      if (String(value) === String(first?.value)) return []
      return [[warning(name, `dropped in favour of ${first?.name}`, 'Set only one of them.'), path]]
    }),
  )
}

function roleProblems(hosts: readonly InventoryHost[]): Found[] {
  const about = (some: readonly InventoryHost[], describe: (names: string) => Problem): Found[] =>
    some.slice(0, 1).map(({ path }) => [describe(andList(some.map(({ name }) => name))), path])
  const masters = hosts.filter(isMaster)
  const hasEtcd = masters.some((host) => isIn(host, 'etcd'))
  const remedy = 'To avoid that, change the etcd group.'
  return [
    ...about(
      masters.filter((host) => !isIn(host, ...controlPlanes)),
      (names) => warning('etcd', `etcd runs on masters, so ${names} will also run the control plane`, remedy),
    ),
    ...about(
      masters.filter((host) => hasEtcd && !isIn(host, 'etcd')),
      (names) => warning('etcd', `${names} will also run etcd`, 'Every master runs an etcd member.'),
    ),
    ...about(
      masters.filter((host) => masters.length < hosts.length && isIn(host, 'kube_node')),
      (names) => warning('kube_node', `${names} will not run regular workloads`, taintedMasters),
    ),
  ]
}

/** Values that match what Holdfast already does. */
const defaults: Record<string, RegExp> = {
  ansible_become: /^(true|yes)$/i,
  ansible_become_user: /^root$/,
  ansible_become_method: /^sudo$/,
  ansible_connection: /^ssh$/,
}

/** How the names in Kubespray's role defaults begin. Dropping such a setting would change the cluster. */
const kubesprayVariable =
  /^(kube|etcd|container|docker|cri|calico|cilium|flannel|cni|node|dns|coredns|upstream|resolvconf|loadbalancer|apiserver|cluster|cloud|external|supplementary|system|enable|auto|ipv[46]|ip6|https?_proxy|(additional_)?no_proxy|audit|ingress|metallb|registry)|_enabled$/

/** Values are never shown, because some are passwords. */
function variableProblems(host: InventoryHost, known: readonly string[]): Found[] {
  const isAddress = (key: string): boolean => ['ip', 'access_ip'].includes(key)
  const problemOf = (key: string): Problem => {
    const dropped = (remedy: string): Problem => warning(key, `${key} is dropped`, remedy)
    if (isAddress(key)) return dropped('Nodes use their SSH address or their default route address.')
    if (key === 'etcd_member_name') return dropped('etcd members are named after their hosts.')
    if (key === 'ansible_python_interpreter') return dropped('Holdfast does not need Python.')
    if (key.startsWith('ansible_'))
      return dropped(
        'Holdfast logs in with a key and ~/.ssh/config. If sudo needs a password, enter it when asked or set HOLDFAST_SUDO_PASSWORD.',
      )
    if (!kubesprayVariable.test(key))
      return dropped('Holdfast does not know it, and takes it for one of your own.')
    return error(
      key,
      `${key} cannot be translated`,
      `Holdfast does not know it, or only as a plain value that all hosts share. To drop it, add --ignore ${key}.`,
    )
  }
  return [...host.variables]
    .filter(([key]) => !loginNames.includes(key) && !known.includes(key))
    .filter(([key, { value }]) =>
      isAddress(key) ? value !== loginOf(host).address : !entryOf(defaults, key)?.test(String(value)),
    )
    .map(([key, { path }]) => [problemOf(key), path])
}

/** A jump host has only a user, an address and a port. */
function bastionProblems(bastion: InventoryHost, hosts: readonly InventoryHost[]): Found[] {
  const kept = [...login.address, ...login.user, ...login.port]
  const remedy = 'The bastion uses the same key as the hosts. Put other settings in ~/.ssh/config.'
  return [...bastion.variables]
    .filter(([key]) => !kept.includes(key))
    .filter(([key, { value }]) => !hosts.some(({ variables }) => variables.get(key)?.value === value))
    .map(([key, { path }]) => [warning(key, `the bastion's ${key} is dropped`, remedy), path])
}

/** Reports hosts outside the cluster, and the variables of groups that contain no cluster hosts. */
function skippedProblems(
  inventory: unknown,
  all: readonly InventoryHost[],
  kept: readonly InventoryHost[],
): Found[] {
  const remedy = 'Only the groups kube_control_plane, etcd and kube_node, and the first bastion, are used.'
  const others = all.filter((host) => !kept.includes(host))
  const groups = new Set(kept.flatMap((host) => [...host.groups]))
  return [
    ...others.map(({ name, path }): Found => [warning(name, 'this host is skipped', remedy), path]),
    ...groupVariablesIn(inventory)
      .filter(({ group }) => !groups.has(group))
      .map(
        ({ group, name, path }): Found => [
          warning(name, `dropped because group ${group} contains no cluster hosts`, remedy),
          path,
        ],
      ),
  ]
}
