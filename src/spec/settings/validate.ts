import { posix } from 'node:path'
import { blocker, type Problem, warning } from '../../base/errors.ts'
import { isObject } from '../../base/shape.ts'
import { runsOnThisHost } from '../../clouds/registry.ts'
import { isPlugin } from '../networking.ts'
import { tokenIssuerOf } from '../service-accounts.ts'
import type { ClusterSpec, Declaration } from '../types.ts'
import { type Path, pathText } from '../yaml-source.ts'
import { type Reserved, reservedFields, reservedFlags, reservedPaths, whyReserved } from './reserved.ts'
import { type Arg, COMPONENT_FIELDS, type ComponentSettings, type NodeSettings } from './types.ts'
import { accessProblems, at } from './validate-access.ts'

type Spec = ClusterSpec['spec']

const hasControl = (text: string): boolean => /\p{Cc}/u.test(text)
const isPlainPath = (path: string): boolean =>
  /^\/.*[^/]$/.test(path) && posix.normalize(path) === path && !hasControl(path)
const plainPath = 'Use an absolute path without ".." or a trailing slash.'

/** Validates what it can without running the components' binaries. Pure. */
export function settingsProblems({ cluster, groups }: Declaration): Problem[] {
  const { spec } = cluster
  const root = ['cluster', 'spec']
  const etcd: Reserved = {
    ...reservedFlags.etcd,
    ...(!spec.hosts && { 'quota-backend-bytes': 'Use `etcd.main.quotaBytes`.' }),
  }
  return [
    ...COMPONENT_FIELDS.flatMap((field) =>
      componentProblems(spec[field], reservedFlags[field], [...root, field]),
    ),
    ...flagProblems(spec.etcd.extraArgs, etcd, [...root, 'etcd', 'extraArgs']),
    ...apiserverProblems(cluster, [...root, 'apiServer', 'extraArgs']),
    ...Object.keys(spec.featureGates ?? {})
      .filter((name) => !/^[A-Za-z0-9]+$/.test(name))
      .map((name) =>
        at([...root, 'featureGates', name], 'invalid feature gate name', 'Use letters and digits.'),
      ),
    ...fieldProblems(spec.kubeProxy, 'kubeProxy', root),
    ...(isObject(spec.kubeProxy?.clientConnection) && 'kubeconfig' in spec.kubeProxy.clientConnection
      ? [
          at(
            [...root, 'kubeProxy', 'clientConnection', 'kubeconfig'],
            'Holdfast depends on this field',
            'Remove it.',
          ),
        ]
      : []),
    ...accessProblems(spec, root),
    ...nodeProblems(spec, spec, root),
    ...groups.flatMap((group, index) => nodeProblems(group.spec, spec, ['groups', index, 'spec'])),
  ]
}

function flagProblems(flags: readonly Arg[] = [], reserved: Reserved, path: Path): Problem[] {
  return flags.flatMap(({ name, value }, index) => {
    const here = [...path, index]
    if (!/^[a-z][\w.-]*$/i.test(name)) {
      const remedy = name.startsWith('-') ? 'Omit the leading dashes.' : 'Put its value in `value`.'
      return at([...here, 'name'], `${JSON.stringify(name)} is not a valid flag name`, remedy)
    }
    const remedy = whyReserved(reserved, name)
    if (remedy) return at([...here, 'name'], `Holdfast depends on --${name}`, remedy)
    return hasControl(value)
      ? at(
          [...here, 'value'],
          `the value of --${name} contains a line break or a control character`,
          'Put it on one line.',
        )
      : []
  })
}

function componentProblems(settings: ComponentSettings = {}, reserved: Reserved, path: Path): Problem[] {
  const { extraArgs, extraVolumes = [], extraEnvs = [] } = settings
  return [
    ...flagProblems(extraArgs, reserved, [...path, 'extraArgs']),
    ...extraVolumes.flatMap((volume, index) => [
      ...nameProblems(volume.name, [...path, 'extraVolumes', index]),
      ...(['hostPath', 'mountPath'] as const)
        .filter((field) => !isPlainPath(volume[field].replace(/(?<=.)\/$/, '')))
        .map((field) =>
          at([...path, 'extraVolumes', index, field], `${field} is not a clean absolute path`, plainPath),
        ),
    ]),
    ...repeated(
      extraVolumes.map(({ name }) => name),
      [...path, 'extraVolumes'],
    ),
    ...extraEnvs.flatMap(({ name }, index) =>
      /^[A-Za-z_]\w*$/.test(name)
        ? []
        : at(
            [...path, 'extraEnvs', index],
            `${JSON.stringify(name)} is not a valid variable name`,
            'Use letters, digits and "_".',
          ),
    ),
  ]
}

/** Flags that may be set, but not to every value. */
function apiserverProblems(cluster: ClusterSpec, path: Path): Problem[] {
  const { apiServer, podSecurity, networking, hosts, egress, registries } = cluster.spec
  const issuers = [
    `https://kubernetes.default.svc.${networking.clusterDomain}`,
    ...(tokenIssuerOf(cluster) ? [tokenIssuerOf(cluster)?.url] : []),
  ]
  return (apiServer?.extraArgs ?? []).flatMap(({ name, value }, index) => {
    const words = value.split(',')
    if (name === 'admission-control-config-file' && podSecurity !== 'warn')
      return at(
        [...path, index, 'name'],
        `this file would replace the one that enforces ${podSecurity}`,
        'Configure PodSecurity in your file, and set `podSecurity` to warn.',
      )
    if (name === 'api-audiences' && issuers.some((issuer) => !words.includes(issuer ?? ''))) {
      const problem = at(
        [...path, index, 'value'],
        "running pods' tokens would be rejected",
        `Add ${issuers.join(',')}.`,
      )
      // An adopted cluster may have another issuer.
      return hosts ? { ...problem, severity: 'warning' } : problem
    }
    const cannotPull = egress === 'none' && !hosts && !registries
    if (name === 'enable-admission-plugins' && words.includes('AlwaysPullImages') && cannotPull)
      return blocker(
        pathText([...path, index, 'value']),
        'without egress, AlwaysPullImages would keep kube-proxy and CoreDNS from starting',
        'Add a mirror to `registries`, or remove that plugin.',
      )
    if (name === 'authorization-mode' && !(words.includes('Node') && words.includes('RBAC')))
      return at(
        [...path, index, 'value'],
        'nodes and components need Node and RBAC',
        'Start with Node,RBAC and add your own modes.',
      )
    if (name === 'disable-admission-plugins' && words.includes('NodeRestriction'))
      return at(
        [...path, index, 'value'],
        'without NodeRestriction, any node can change all others',
        'Remove it from the list.',
      )
    return []
  })
}

const kinds = { kubelet: 'KubeletConfiguration', kubeProxy: 'KubeProxyConfiguration' } as const

function fieldProblems(
  fields: Record<string, unknown> = {},
  field: keyof typeof kinds,
  root: Path,
): Problem[] {
  return Object.entries(fields).flatMap(([name, value]) => {
    const here = [...root, field, name]
    if (name === 'kind' && value !== kinds[field])
      return at(here, `this must be a ${kinds[field]}`, 'Remove `kind`.')
    const remedy = whyReserved(reservedFields[field], name)
    return remedy ? at(here, `Holdfast depends on ${field}.${name}`, remedy) : []
  })
}

/** A node's /24, minus reserved addresses and a few for terminating pods. */
const maxPodsPerNode = 250

function nodeProblems(settings: NodeSettings, cluster: Spec, root: Path): Problem[] {
  const { kubelet, kubeletExtraArgs = [], sysctls = {}, files = [], bootScripts = [] } = settings
  const hasTooManyPods = Number(kubelet?.maxPods) > maxPodsPerNode && !isPlugin(cluster.networking.kind)
  const withRoles = root[0] === 'groups' ? Object.entries({ files, bootScripts }) : []
  return [
    ...fieldProblems(kubelet, 'kubelet', root),
    ...(hasTooManyPods
      ? [
          warning(
            pathText([...root, 'kubelet', 'maxPods']),
            `a node has addresses for ${maxPodsPerNode} pods`,
            'More would not start.',
          ),
        ]
      : []),
    ...flagProblems(kubeletExtraArgs, reservedFlags.kubelet, [...root, 'kubeletExtraArgs']),
    // systemd splits kubelet's flags at spaces, and kubeadm puts quotes around them all.
    ...kubeletExtraArgs.flatMap(({ name, value }, index) =>
      /[ "'\\$`]/.test(value)
        ? at(
            [...root, 'kubeletExtraArgs', index, 'value'],
            `the value of --${name} cannot contain spaces, quotes, "\\" or "$"`,
            'Use the equivalent `kubelet` field instead.',
          )
        : [],
    ),
    // `kubeReserved` is also passed as a flag.
    ...Object.entries(isObject(kubelet?.kubeReserved) ? kubelet.kubeReserved : {})
      .filter(([name, amount]) => !/^[\w./-]+=[\w.+-]+$/.test(`${name}=${amount}`))
      .map(() =>
        at(
          [...root, 'kubelet', 'kubeReserved'],
          'invalid resource quantity',
          'For example, use memory: 1Gi.',
        ),
      ),
    ...Object.entries(sysctls).flatMap(([name, value]) =>
      sysctlProblems(name, value, cluster, [...root, 'sysctls', name]),
    ),
    ...files.flatMap(({ path, mode }, index) => fileProblems(path, mode, [...root, 'files', index])),
    ...repeated(
      files.map(({ path }) => path),
      [...root, 'files'],
    ),
    ...bootScripts.flatMap(({ name }, index) => nameProblems(name, [...root, 'bootScripts', index])),
    ...repeated(
      bootScripts.map(({ name }) => name),
      [...root, 'bootScripts'],
    ),
    ...(root[0] === 'cluster' ? files : []).flatMap(({ content, roles }, index) =>
      typeof content === 'string' || roles
        ? []
        : at(
            [...root, 'files', index],
            'it may be a secret, so specify which machines get it',
            'Add `roles: [master]`, `[node]` or both.',
          ),
    ),
    ...withRoles.flatMap(([field, entries]) =>
      entries.flatMap(({ roles }, index) =>
        roles ? at([...root, field, index, 'roles'], 'a group has only one role', 'Remove `roles`.') : [],
      ),
    ),
  ]
}

function sysctlProblems(name: string, value: string, cluster: Spec, path: Path): Problem[] {
  if (!/^[a-z]\w*(\.[\w-]+)+$/.test(name))
    return [
      at(path, `${JSON.stringify(name)} is not a valid sysctl`, 'Use a name such as net.core.somaxconn.'),
    ]
  if (hasControl(value) || value.trim() === '' || value.endsWith('\\'))
    return [at(path, `${name} needs a single-line value`, 'Separate multiple numbers with spaces.')]
  if (/^net\.(ipv4\.ip_forward|bridge\.bridge-nf-call-iptables)$/.test(name) && value !== '1')
    return [at(path, `pods need ${name}`, 'Remove it.')]
  return runsOnThisHost(cluster) && !name.startsWith('net.')
    ? [
        at(
          path,
          `local machines share this host's kernel, and cannot set ${name}`,
          'Set it on this host yourself.',
        ),
      ]
    : []
}

function fileProblems(file: string, mode: string | undefined, path: Path): Problem[] {
  if (!isPlainPath(file))
    return [at([...path, 'path'], `${JSON.stringify(file)} is not a clean absolute path`, plainPath)]
  const remedy = whyReserved(reservedPaths, file) ?? whyReserved(reservedPaths, `${file}/`)
  if (remedy) return [at([...path, 'path'], `${file} is a reserved path`, remedy)]
  return mode === undefined || /^0?[0-7]{3}$/.test(mode)
    ? []
    : [at([...path, 'mode'], `${mode} is not a valid file mode`, 'Use an octal mode such as "0644".')]
}

const nameProblems = (name: string, path: Path): Problem[] =>
  /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/.test(name)
    ? []
    : [
        at(
          [...path, 'name'],
          `${JSON.stringify(name)} is not a valid name`,
          'Use lower-case letters, digits and dashes.',
        ),
      ]

function repeated(names: readonly string[], path: Path): Problem[] {
  const first = new Map(names.map((name, index) => [name, index] as const).toReversed())
  return names.flatMap((name, index) =>
    first.get(name) === index ? [] : at([...path, index], `${name} is listed twice`, 'Keep one of them.'),
  )
}
