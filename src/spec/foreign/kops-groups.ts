import type { Problem } from '../../common/errors.ts'
import { looksLikeAws } from '../aws-zones.ts'
import { reservedLabel } from '../names.ts'
import { type Role, SPOT_STRATEGIES } from '../types.ts'
import { entryOf, groupDocument, orNothing } from './common.ts'
import type { Field } from './fields.ts'

const roles: Record<string, Role> = {
  master: 'master',
  controlplane: 'master',
  'control-plane': 'master',
  node: 'node',
}

export const roleNameOf = (group: Field): string => group.at('spec.role').text()?.toLowerCase() ?? ''

export const roleNamed = (name: string): Role | undefined => entryOf(roles, name.toLowerCase())

/** The cluster's subnets that a group names. */
export function subnetsOf(group: Field, cluster: Field): Field[] {
  const names = group.at('spec.subnets').texts() ?? []
  return cluster
    .at('spec.subnets')
    .items()
    .filter((subnet) => names.includes(subnet.at('name').text() ?? ''))
}

/** kops writes its default image into every group: one of Canonical, Debian or kops itself, by ID or alias. */
const isStockImage = (image: string): boolean =>
  /^(099720109477|136693071363|383156758163|ubuntu|debian[0-9]*|kope[.]io)[/]/.test(image)

/** kops' pkg/model/defaults/volumes.go */
const usualDiskGib = { master: 64, node: 128 }

/** The cluster's field for all kubelets, the one for those of masters, and the group's own. Later ones win. */
export const kubeletsOf = (group: Field, cluster: Field): Field[] => [
  cluster.at('spec.kubelet'),
  ...(roleNamed(roleNameOf(group)) === 'master' ? [cluster.at('spec.masterKubelet')] : []),
  group.at('spec.kubelet'),
]

export function translateGroup(group: Field, cluster: Field, settings: object, problems: Problem[]): object {
  const [spec, role] = [group.at('spec'), roleNamed(roleNameOf(group))]
  const withLabels = [...kubeletsOf(group, cluster), spec]
  const [size = role === 'master' ? 1 : 2, maxSize = size] = [
    spec.at('minSize').number(),
    spec.at('maxSize').number(),
  ]
  const types =
    spec
      .at('machineType')
      .text()
      ?.split(',')
      .map((type) => type.trim()) ?? []
  const image = spec.at('image').text()
  const owner = group
    .at('metadata.labels')
    .entries()
    .find(([key]) => key === 'kops.k8s.io/cluster')?.[1]
    .text()
  return groupDocument(owner ?? cluster.at('metadata.name').text(), nameOf(group, problems), {
    role: role ?? spec.at('role').value,
    zones: zonesOf(group, cluster),
    size,
    maxSize: role === 'node' && maxSize !== size ? maxSize : undefined,
    machineType: types[0],
    mixedInstancesPolicy: role === 'node' ? mixOf(spec, types, problems) : undefined,
    image: image && !isStockImage(image) ? image : undefined,
    rootVolumeSizeGib: spec.at('rootVolumeSize').number() ?? (role && usualDiskGib[role]),
    iam: role && permissionsOf(cluster.at('spec'), role),
    securityGroups: spec.at('additionalSecurityGroups').texts(),
    nodeLabels: Object.fromEntries(withLabels.flatMap(labelsOf)),
    taints: [...new Set(withLabels.flatMap((one) => one.at('taints').texts() ?? []))],
    ...settings,
    rollingUpdate: role === 'node' ? rollingOf([spec, cluster.at('spec')]) : undefined,
  })
}

function nameOf(group: Field, problems: Problem[]): string | undefined {
  const field = group.at('metadata.name')
  const [written, name] = [field.text(), field.text()?.replaceAll('.', '-')]
  if (written !== name)
    problems.push(field.problem('warning', `${written} is called ${name}`, 'Names of groups have no dots.'))
  return name
}

/** A name that no subnet has stays, so that it is reported as an unknown zone. */
function zonesOf(group: Field, cluster: Field): string[] {
  const subnets = subnetsOf(group, cluster)
  const zoneOf = (name: string): string =>
    subnets
      .find((one) => one.at('name').value === name)
      ?.at('zone')
      .text() ?? name
  const named = (group.at('spec.subnets').texts() ?? []).map(zoneOf)
  return [...new Set([...named, ...(group.at('spec.zones').texts() ?? []).filter(looksLikeAws)])]
}

function mixOf(spec: Field, types: readonly string[], problems: Problem[]): object | undefined {
  const [policy, price] = [spec.at('mixedInstancesPolicy'), spec.at('maxPrice')]
  const isSpot = price.text() !== undefined
  if (isSpot)
    problems.push(
      price.problem(
        'warning',
        'spot instances have no price limit of their own',
        'They never cost more than the same type on demand.',
      ),
    )
  const strategy = policy.at('spotAllocationStrategy')
  const mix = {
    instances: policy.at('instances').texts() ?? (types.length > 1 ? types : undefined),
    onDemandBase: policy.at('onDemandBase').number(),
    onDemandAboveBase:
      policy.at('onDemandAboveBase').number() ?? (isSpot && policy.value === undefined ? 0 : undefined),
    spotAllocationStrategy: SPOT_STRATEGIES.some((known) => known === strategy.value)
      ? strategy.text()
      : undefined,
  }
  return orNothing(mix)
}

function permissionsOf(cluster: Field, role: Role): object | undefined {
  const names = role === 'master' ? ['control-plane', 'master'] : ['node']
  const named = (field: string): Field | undefined =>
    names.map((name) => cluster.at(`${field}.${name}`)).find(({ value }) => value !== undefined)
  return orNothing({
    policy: named('additionalPolicies')?.text(),
    managedPolicies: named('externalPolicies')?.texts(),
  })
}

/** kops' own label and the tags for cluster-autoscaler need no message. */
function labelsOf(spec: Field): [string, string][] {
  for (const [key, tag] of spec.at('cloudLabels').entries()) if (key.startsWith('k8s.io/cluster')) tag.use()
  const labels = spec.at('nodeLabels').entries()
  labels.find(([key]) => key === 'kops.k8s.io/instancegroup')?.[1].use()
  return labels.filter(([key]) => !reservedLabel(key)).map(([key, label]) => [key, label.text() ?? ''])
}

/** The group's own values come first. */
function rollingOf(specs: readonly Field[]): object | undefined {
  const read = (name: string): number | string | undefined =>
    specs
      .map((spec) => spec.at(`rollingUpdate.${name}`))
      .map((field) => field.number() ?? field.text())
      .find((value) => value !== undefined)
  return orNothing({ maxSurge: read('maxSurge'), maxUnavailable: read('maxUnavailable') })
}
