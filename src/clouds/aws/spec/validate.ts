import { blocker, error, type Problem, warning } from '../../../base/errors.ts'
import { awsZoneError, regionOf } from '../../../spec/aws-zones.ts'
import { andList } from '../../../spec/nearest.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from '../../../spec/types.ts'
import { awsFieldProblems } from './fields.ts'
import { clusterId, ownerOf } from './tags.ts'

/** Older images do not have cgroup v2, which current kubelets require. */
const oldestImageYear = 2022

export function awsProblems({ cluster, groups }: Declaration): Problem[] {
  const { zones, cloudLabels } = cluster.spec
  const problems: Problem[] = zones.flatMap((zone, index) => {
    const wrong = awsZoneError(zone)
    return wrong ? [{ severity: 'error', path: `cluster.spec.zones[${index}]`, ...wrong }] : []
  })
  const regions = [...new Set(zones.flatMap((zone) => (awsZoneError(zone) ? [] : (regionOf(zone) ?? []))))]
  if (regions.length > 1)
    problems.push(
      error(
        'cluster.spec.zones',
        `the zones are in ${andList(regions)}, but a cluster must be in one region`,
        'Use zones from a single region.',
      ),
    )
  for (const [key, value] of Object.entries(cloudLabels)) {
    const wrong = tagError(key, value)
    if (wrong)
      problems.push(error(`cluster.spec.cloudLabels["${key}"]`, `the tag "${key}" ${wrong}`, 'Change it.'))
  }
  return [
    ...problems,
    ...clusterTagProblems(cluster),
    ...awsFieldProblems({ cluster, groups }),
    ...imageProblems(groups),
    ...securityGroupProblems(groups),
  ]
}

/** https://docs.aws.amazon.com/tag-editor/latest/userguide/best-practices-and-strats.html */
function tagError(key: string, value: string): string | undefined {
  if (key === '' || key.length > 128) return 'must have 1 to 128 characters'
  if (value.length > 256) return 'has a value of more than 256 characters'
  return key.toLowerCase().startsWith('aws:') ? 'begins with aws:, which is reserved for AWS' : undefined
}

/**
 * The cloud controller manager reads the cluster's ID from its machine's tags, and exits if it finds two
 * (`findClusterIDs` in cloud-provider-aws).
 */
function clusterTagProblems(cluster: ClusterSpec): Problem[] {
  if (!cluster.spec.addons.loadBalancer) return []
  const ownId = clusterId(ownerOf(cluster))
  return Object.entries(cluster.spec.cloudLabels)
    .filter(([key, value]) => {
      const id = key === 'KubernetesCluster' ? value : /^kubernetes\.io\/cluster\/(.*)/.exec(key)?.[1]
      return id !== undefined && id !== ownId
    })
    .map(([key]) =>
      blocker(
        `cluster.spec.cloudLabels["${key}"]`,
        `the tag "${key}" names another cluster, and the loadBalancer add-on cannot start on machines with a second cluster tag`,
        "Remove it. Holdfast adds this cluster's own tag.",
      ),
    )
}

/** One problem per image or ID, with all groups that use it. Its path is the first group's. */
function imageProblems(groups: readonly InstanceGroupSpec[]): Problem[] {
  const images = groups.flatMap((group, index) =>
    group.spec.image === undefined ? [] : [{ image: group.spec.image, path: `groups[${index}].spec.image` }],
  )
  return distinct(images.map((one) => ({ ...one, word: one.image }))).flatMap(({ image, path }) => {
    const wrong = imageError(image)
    const users = groups.filter((group) => group.spec.image === image).map((group) => group.metadata.name)
    if (!wrong) return []
    const message = `image ${image} of ${andList(users)} ${wrong}`
    return [blocker(path, message, 'Use a current image (ami-…), or omit the field to use the default.')]
  })
}

function imageError(image: string): string | undefined {
  const ofKops = /(?:^|\/)k8s-(\d+\.\d+)-debian-(wheezy|jessie|stretch|buster)-/.exec(image)
  const year = /(?:^|\D)(20\d\d)[-.]?\d\d[-.]?\d\d(?:\D|$)/.exec(image)?.[1]
  const dated = year ? ` from ${year}` : ''
  if (ofKops) return `is too old: Debian ${ofKops[2]}${dated}, built for Kubernetes ${ofKops[1]}`
  if (year && Number(year) < oldestImageYear) return `is too old: it is${dated}`
  if (/^ami-/.test(image))
    return /^ami-([0-9a-f]{8}|[0-9a-f]{17})$/.test(image)
      ? undefined
      : 'is not an image ID (ami- and 8 or 17 hexadecimal digits)'
  return /^[^/\s]+\/\S+$/.test(image) || image.startsWith('ssm:')
    ? undefined
    : 'is neither ami-…, OWNER/NAME nor ssm:…'
}

function securityGroupProblems(groups: readonly InstanceGroupSpec[]): Problem[] {
  const ids = groups.flatMap((group, index) =>
    group.spec.securityGroups.map((id, at) => ({
      word: id,
      path: `groups[${index}].spec.securityGroups[${at}]`,
    })),
  )
  return distinct(ids).flatMap(({ word, path }) => {
    if (/^sg-([0-9a-f]{8}|[0-9a-f]{17})$/.test(word)) return []
    const users = groups
      .filter((group) => group.spec.securityGroups.includes(word))
      .map((group) => group.metadata.name)
    const what = /^i-[0-9a-f]+$/.test(word)
      ? 'is an instance ID, not a security group'
      : 'is not a security group ID'
    return [
      blocker(
        path,
        `${word} of ${andList(users)} ${what}`,
        'A security group ID is sg- followed by 8 or 17 hexadecimal digits.',
      ),
    ]
  })
}

const distinct = <T extends { word: string }>(items: readonly T[]): T[] =>
  items.filter((item, index) => items.findIndex((other) => other.word === item.word) === index)

const awsOnly = [
  'image',
  'maxSize',
  'rawDisks',
  'machineType',
  'mixedInstancesPolicy',
  'rootVolumeSizeGib',
  'iam',
] as const

/** Warns about fields that have no effect outside AWS. */
export function ignoredFieldWarnings({ cluster, groups }: Declaration): Problem[] {
  const { cloud } = cluster.spec
  const first = (has: (group: InstanceGroupSpec) => boolean): number => groups.findIndex(has)
  const fields: [string, number][] = [
    ...awsOnly.map((field): [string, number] => [field, first(({ spec }) => spec[field] !== undefined)]),
    ['securityGroups', first((group) => group.spec.securityGroups.length > 0)],
  ]
  const paths = fields
    .filter(([, index]) => index >= 0)
    .map(([field, index]) => `groups[${index}].spec.${field}`)
  for (const field of ['dnsZone', 'aws'] as const)
    if (cluster.spec[field] !== undefined) paths.push(`cluster.spec.${field}`)
  return paths.map((path) =>
    warning(
      path,
      `the ${cloud} cloud ignores ${path.replace(/^.*\./, '')}`,
      'Remove it, or set the cloud to aws.',
    ),
  )
}
