import { blocker, error, type Problem, warning } from '../../base/errors.ts'
import { definitionOf } from '../../clouds/registry.ts'
import { labelError } from '../names.ts'
import { andList } from '../nearest.ts'
import { isNetworkPreset } from '../networking.ts'
import { durationMs } from '../repair.ts'
import { isReference } from '../settings/references.ts'
import type { ClusterSpec, Declaration } from '../types.ts'
import { valueAt } from '../value-at.ts'
import {
  cephNodes,
  chartsOf,
  groupsWithDisks,
  presetCharts,
  rookClusterRelease,
  workersWithDisks,
} from './presets.ts'
import { type Chart, type ChartSpec, releaseId } from './types.ts'

/** Helm's limit. */
const longestName = 53
const exactVersion = /^v?\d+\.\d+\.\d+(-[\w.-]+)?(\+[\w.-]+)?$/

type FieldError = [field: string, message: string, remedy: string]

const wholeFile: FieldError = [
  'values',
  'a reference can only replace a single value',
  'List a values file in `valuesFrom`.',
]

export function chartProblems(declaration: Declaration): Problem[] {
  const presets = presetCharts(declaration)
  const declared = new Set<string>()
  const own = (declaration.cluster.spec.charts ?? []).flatMap((chart, index) => {
    const preset = presets.find(({ name }) => name === chart.name)
    const id = releaseId({ ...chart, namespace: preset?.namespace ?? chart.namespace ?? 'default' })
    const twice: FieldError[] = declared.has(id)
      ? [['name', `${id} is declared twice`, 'Rename or remove one.']]
      : []
    declared.add(id)
    const repository = chart.repository ?? (chart.folder === undefined ? preset?.repository : undefined)
    const errors = [
      ...twice,
      ...nameErrors(chart, preset),
      ...(repository === undefined
        ? folderErrors(chart)
        : repositoryErrors({ ...preset, ...chart }, repository)),
      ...timeoutErrors(chart),
      ...(isReference(chart.values) ? [wholeFile] : []),
    ]
    return errors.map(([field, ...words]) => error(`cluster.spec.charts[${index}].${field}`, ...words))
  })
  return [
    ...own,
    ...imageProblems(declaration),
    ...rookProblems(declaration),
    ...rookSizeProblems(declaration),
  ]
}

function imageProblems({ cluster: { spec } }: Declaration): Problem[] {
  const { kind } = spec.networking
  if (
    !isNetworkPreset(kind) ||
    spec.egress !== 'none' ||
    definitionOf(spec).controlPlane === 'kubeadm' ||
    spec.registries
  )
    return []
  const message = `without egress, machines cannot pull the ${kind} images`
  return [
    warning('cluster.spec.egress', message, 'Add a mirror to `registries`, or use `holdfast load image`.'),
  ]
}

function nameErrors({ name, namespace }: ChartSpec, preset: Chart | undefined): FieldError[] {
  const ofName = labelError(name, longestName)
  const ofNamespace = namespace === undefined ? undefined : labelError(namespace)
  if (ofName) return [['name', `the release name ${ofName}`, 'Choose another name.']]
  if (ofNamespace) return [['namespace', `the namespace ${ofNamespace}`, 'Choose another name.']]
  if (preset && namespace !== undefined && namespace !== preset.namespace)
    return [['namespace', `the preset installs ${name} in ${preset.namespace}`, 'Remove this field.']]
  return []
}

function folderErrors(chart: ChartSpec): FieldError[] {
  if (!chart.folder)
    return [['name', `${chart.name} has no chart`, 'Add `repository` and `version`, or `folder`.']]
  return (['chart', 'version', 'username', 'password', 'plainHttp'] as const)
    .filter((field) => chart[field] !== undefined)
    .map((field) => [field, `${field} does not apply to a chart directory`, 'Remove this field.'])
}

function repositoryErrors(spec: ChartSpec, repository: string): FieldError[] {
  const { name, chart, version, folder, username, password, plainHttp } = spec
  if (folder !== undefined) return [['folder', `${name} sets both repository and folder`, 'Remove one.']]
  const url = /^(https?|oci):\/\/[^\s/]\S*$/.test(repository) ? URL.parse(repository) : null
  const errors: (FieldError | false)[] = [
    // Neither message includes the URL, which may contain a password.
    !url && ['repository', 'the repository is not a URL', 'Use https://HOST/PATH or oci://HOST/PATH.'],
    Boolean(url?.username || url?.password) && [
      'repository',
      'the URL contains credentials',
      'Use `username` and `password`.',
    ],
    chart !== undefined &&
      !/^\w[\w.-]*$/.test(chart) && [
        'chart',
        `"${chart}" is not a valid chart name`,
        'Use only its name, such as cert-manager. The rest belongs in `repository`.',
      ],
    !exactVersion.test(version ?? '') && [
      version === undefined ? 'name' : 'version',
      `${name} needs an exact version`,
      'Pin one, such as `version: 1.2.3`, so that every update installs the same chart.',
    ],
    (username === undefined) !== (password === undefined) && [
      username === undefined ? 'password' : 'username',
      'username and password must be set together',
      'Add the other field.',
    ],
    plainHttp === true &&
      url?.protocol !== 'oci:' && ['plainHttp', 'plainHttp is for oci:// only', 'Remove this field.'],
  ]
  return errors.filter((found) => found !== false)
}

function timeoutErrors({ timeout }: ChartSpec): FieldError[] {
  if (timeout === undefined || (durationMs(timeout) > 0 && durationMs(timeout) <= durationMs('24h')))
    return []
  return [['timeout', `the timeout cannot be ${timeout}`, 'Use 1s to 24h.']]
}

function rookProblems(declaration: Declaration): Problem[] {
  const { cluster, groups } = declaration
  if (!cluster.spec.addons.rook) return []
  const path = 'cluster.spec.addons.rook'
  const own = chartsOf(declaration).find(({ name }) => name === rookClusterRelease)
  // The user may have chosen the disks.
  if (own?.valuesFrom?.length || valueAt(own?.values, ['cephClusterSpec', 'storage'])) return []
  const workers = workersWithDisks(groups)
  const nameThem = `them in the values of the chart ${rookClusterRelease}, under cephClusterSpec.storage.`
  if (!definitionOf(cluster.spec).hasRawDisks) return [blocker(path, 'Rook has no disks', `List ${nameThem}`)]
  if (groupsWithDisks(groups).length === 0)
    return [blocker(path, 'Rook has no disks', `Add \`rawDisks\` to a worker group, or list ${nameThem}`)]
  if (workers >= cephNodes) return []
  const message = `Ceph keeps ${cephNodes} replicas, but only ${workers} of the workers have raw disks`
  return [warning(path, message, 'Add workers, or its PVCs will not work.')]
}

/** The default machine type has 4 GiB. */
function rookSizeProblems(declaration: Declaration): Problem[] {
  const own = chartsOf(declaration).find(({ name }) => name === rookClusterRelease)
  if (!own?.preset || own.valuesFrom?.length || valueAt(own.values, ['cephClusterSpec', 'resources']))
    return []
  return groupsWithDisks(declaration.groups)
    .filter(({ spec }) => spec.machineType === undefined && !spec.mixedInstancesPolicy?.instances)
    .map(({ metadata }) =>
      warning(
        'cluster.spec.addons.rook',
        `Ceph requests 4 GiB and one CPU per disk, which is too much for the default machine type of ${metadata.name}`,
        'Set a `machineType` such as m6i.xlarge, or lower cephClusterSpec.resources in the values.',
      ),
    )
}

/** The values that enable a pod network's kube-proxy replacement, and let it reach the API without a Service. */
const neededValues: Partial<Record<string, readonly { path: string; is?: string }[]>> = {
  cilium: [
    { path: 'kubeProxyReplacement', is: 'true' },
    { path: 'k8sServiceHost' },
    { path: 'k8sServicePort' },
  ],
  calico: [
    { path: 'installation.calicoNetwork.linuxDataplane', is: 'BPF' },
    { path: 'kubernetesServiceEndpoint.host' },
  ],
}

/** Agents remove kube-proxy within a minute of the edit, but a chart changes only with the next update. Pure. */
export function kubeProxyChangeProblems({ spec: from }: ClusterSpec, { spec: to }: ClusterSpec): Problem[] {
  const { kind } = from.networking
  if (from.addons.kubeProxy === false || to.addons.kubeProxy !== false) return []
  const own = from.charts?.find((chart) => chart.name === kind)
  const missing = (neededValues[kind] ?? []).flatMap(({ path, is }) => {
    const value = valueAt(own?.values, path.split('.'))
    if (is === undefined) return value ? [] : path
    return String(value) === is ? [] : `${path}: ${is}`
  })
  if (missing.length === 0) return []
  return [
    error(
      'cluster.spec.addons.kubeProxy',
      `kube-proxy would be removed before ${kind} replaces it`,
      `First set ${andList(missing)} in \`values\` of the chart ${kind}, and run \`holdfast update cluster --yes\`.`,
    ),
  ]
}
