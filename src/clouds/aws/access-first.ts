import { bastionGroup, type Resource, resourcesOfType, type Template } from './resources.ts'

type Entry = [id: string, resource: Resource]

const entranceType = 'EC2::InstanceConnectEndpoint'

/**
 * The deployments that change only how operators reach machines. They come first because other steps may need that
 * access, and may fail and be rolled back while a zone is down. Pure.
 * @returns templates to deploy one after the other; none if access stays as it is.
 */
export function accessTemplates(before: Template, after: Template): Template[] {
  const withBastion = changedBastion(before, after)
  return [...(withBastion ? [withBastion] : []), ...movedEntrance(withBastion ?? before, after)]
}

function changedBastion(before: Template, after: Template): Template | undefined {
  const isOfBastion = ([id]: Entry): boolean => id.includes(bastionGroup)
  const [group] = resourcesOfType(after, 'EC2::SecurityGroup').filter(isOfBastion)
  if (!group || same(before.Resources[group[0]], group[1])) return undefined
  // Its launch template may name a key pair that is new, too.
  const keys = resourcesOfType(after, 'EC2::KeyPair').filter(([id]) => !before.Resources[id])
  return withResources(before, [...keys, ...Object.entries(after.Resources).filter(isOfBastion)])
}

/** A VPC can have one endpoint, and CloudFormation would create its replacement before it deletes it. */
function movedEntrance(before: Template, after: Template): Template[] {
  const [entrance] = resourcesOfType(after, entranceType)
  if (!entrance) return []
  const [id, { Properties: wanted }] = entrance
  const { [id]: present, ...others } = before.Resources
  if (same(present?.Properties?.['SubnetId'], wanted?.['SubnetId'])) return []
  const without = {
    ...before,
    Resources: Object.fromEntries(
      Object.entries(others).map((entry) => dependingOn(Object.keys(others), entry)),
    ),
  }
  const moved = withResources(without, [entrance])
  return [...(present ? [without] : []), ...(moved ? [moved] : [])]
}

/** Undefined if they refer to something that the template lacks, such as the subnet of a new zone. */
function withResources(template: Template, added: readonly Entry[]): Template | undefined {
  const ids = [...Object.keys(template.Resources), ...added.map(([id]) => id)]
  const referenced = JSON.stringify(added).matchAll(/"(?:Ref":|Fn::GetAtt":\[)"(\w+)"/g)
  if ([...referenced].some(([, id = '']) => !ids.includes(id))) return undefined
  const entries = added.map((entry) => dependingOn(ids, entry))
  return { ...template, Resources: { ...template.Resources, ...Object.fromEntries(entries) } }
}

/** Groups wait for every part of the network, but a template may name only its own resources. */
const dependingOn = (ids: readonly string[], [id, resource]: Entry): Entry => [
  id,
  resource.DependsOn
    ? { ...resource, DependsOn: resource.DependsOn.filter((one) => ids.includes(one)) }
    : resource,
]

const same = (one: unknown, other: unknown): boolean => JSON.stringify(one) === JSON.stringify(other)
