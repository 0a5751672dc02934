import { isObject } from '../../base/shape.ts'
import { hasBastion } from '../../spec/aws.ts'
import type { Declaration } from '../../spec/types.ts'
import type { AwsApi } from './api.ts'
import { architectureOf, bastionType, defaultImage, machineTypesOf } from './defaults.ts'
import { resolveParameters } from './legacy.ts'
import { bastionGroup, launchDataOf, resourcesOfType, type Template } from './resources.ts'
import type { Owner } from './spec/tags.ts'
import { deployedTemplate } from './stack-api.ts'
import { readUserData } from './user-data.ts'

/** The desired image of an instance group. */
export interface WantedImage {
  group: string
  /** The declared name, or the default. */
  name: string
  /** The ID that the name resolved to when it was deployed. */
  deployedId: string | undefined
  /** Whether to resolve the name again. */
  isRenewed: boolean
}

/**
 * A name such as Debian's `latest` resolves to a new image every few weeks. A group stays pinned to the deployed image,
 * which is known to boot, until Kubernetes is upgraded or the group is listed in `renewed`. A new group inherits the
 * pin of another group that uses the same image name. Pure.
 */
export function wantedImages(
  { cluster, groups }: Declaration,
  deployed: Template | undefined,
  renewed: readonly string[] = [],
): WantedImage[] {
  const present = imagesIn(deployed)
  const version = cluster.spec.kubernetesVersion
  const isUpgraded = present.some(({ kubernetesVersion = version }) => kubernetesVersion !== version)
  return [
    ...groups.map(({ metadata, spec }) => ({
      group: metadata.name,
      name: spec.image ?? defaultFor(machineTypesOf(spec)[0]),
    })),
    ...(hasBastion(cluster.spec) ? [{ group: bastionGroup, name: defaultFor(bastionType) }] : []),
  ].map(({ group, name }) => {
    const alike = present.filter((one) => one.name === name)
    const { id } = alike.find((one) => one.group === group) ?? alike[0] ?? {}
    return { group, name, deployedId: id, isRenewed: isUpgraded || renewed.includes(group) }
  })
}

const defaultFor = (machineType: string | undefined): string => defaultImage(architectureOf(machineType)).id

const imagesIn = (template: Template | undefined) =>
  resourcesOfType(template, 'EC2::LaunchTemplate').map(([, resource]) => {
    const { ImageId, InstanceType, UserData } = launchDataOf(resource)
    const { group = bastionGroup, kubernetesVersion, settings } = readUserData(textsIn(UserData)) ?? {}
    const id = typeof ImageId === 'string' ? ImageId : undefined
    return { group, kubernetesVersion, id, name: settings?.image ?? defaultFor(InstanceType) }
  })

/** User data is an `Fn::Join` of strings and references. This keeps only the strings. */
function textsIn(value: unknown): string {
  if (Array.isArray(value)) return value.map(textsIn).join('')
  if (isObject(value)) return textsIn(value['Fn::Base64'] ?? value['Fn::Join'])
  return typeof value === 'string' ? value : ''
}

/** The deployed template, with the IDs of its images. */
export async function deployedWithImages(api: AwsApi, owner: Owner): Promise<Template | undefined> {
  const template = await deployedTemplate(api, owner)
  return template?.Parameters ? resolveParameters(api, owner.cluster, template) : template
}
