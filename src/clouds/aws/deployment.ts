import { textAt } from '../../base/aws/xml.ts'
import { blocker, hasCode, type Problem } from '../../base/errors.ts'
import type { ObservedGroup } from '../../core/inventory.ts'
import type { PlanStep } from '../../core/steps.ts'
import { hasFixedSize } from '../../spec/aws.ts'
import { discoveryOf, tokenIssuerOf } from '../../spec/service-accounts.ts'
import type { Declaration } from '../../spec/types.ts'
import { type AwsApi, tagsOf } from './api.ts'
import { type MachineArtifacts, missingUploads } from './artifacts.ts'
import type { BucketFiles } from './bucket.ts'
import { changesBetween } from './changes.ts'
import { deployedWithImages, wantedImages } from './deployed-images.ts'
import { type DiscoveryAccess, discoveryProblems, isPublished, publish } from './discovery.ts'
import { checkSurge, scalingGroups } from './groups.ts'
import { associateZone } from './hosted-zone.ts'
import { namesHostedZone } from './legacy.ts'
import { createLinkedRoles, missingLinkedRoles } from './linked-roles.ts'
import { requirePackages } from './packages.ts'
import { newNatZones, placementOf, sharedNatProblems } from './placement.ts'
import { accountProblems } from './preflight/account.ts'
import { type LookedUp, lookUp } from './preflight/all.ts'
import { bastionGroup, type Resource, resourcesOfType, type Template } from './resources.ts'
import { isOwnedBy, ownerOf, tags } from './spec/tags.ts'
import type { StorePlace } from './stack/roles.ts'
import { deployStack, describeStack, type StackWork } from './stack-api.ts'
import { accessStep, foldSteps, type StackStep, stackName } from './steps.ts'

/** The public keys that verify a cluster's tokens, as PEM. */
export interface ServiceAccountKeys {
  /** Empty for a new cluster. */
  read(cluster: string): Promise<string[]>
  ensure(cluster: string): Promise<string[]>
}

/** A cluster, and the account and bucket that it is deployed to. */
export interface Deployment {
  api: AwsApi
  files: BucketFiles
  s3: DiscoveryAccess
  serviceAccountKeys: ServiceAccountKeys
  place: StorePlace
  programs: MachineArtifacts
  declaration: Declaration
}

/** Everything in the account that would make the deployment fail. */
export async function deploymentProblems({
  api,
  files,
  s3,
  place,
  declaration,
}: Deployment): Promise<Problem[]> {
  const { spec } = declaration.cluster
  const discovery = discoveryOf(declaration.cluster)
  const deployed = await deployedWithImages(api, ownerOf(declaration.cluster))
  const isTrusted = Object.values(deployed?.Resources ?? {}).some(
    ({ Properties }) => discovery && Properties?.['Url'] === discovery.issuer,
  )
  const [{ problems }, ...others] = await Promise.all([
    lookUp(api, declaration, deployed),
    accountProblems(api, declaration, newNatZones(spec, deployed).length),
    stackProblems(api, declaration),
    files.problems(),
    discovery && !isTrusted ? discoveryProblems(s3, discovery, place.bucket) : [],
  ])
  return [...problems, ...others.flat(), ...sharedNatProblems(spec, deployed)]
}

/** Stack names can collide: `a.b` with `a-b`, or clusters of the same name in two state stores. */
async function stackProblems(api: AwsApi, { cluster }: Declaration): Promise<Problem[]> {
  const name = stackName(cluster.metadata.name)
  const stack = cluster.spec.aws?.stack ? undefined : await describeStack(api, name)
  if (!stack || isOwnedBy(ownerOf(cluster), stack.tags)) return []
  const other = stack.tags[tags.cluster]
  const whose = other === undefined ? 'was not created by Holdfast' : `belongs to another cluster, ${other}`
  const remedy = "Use that cluster's state store, or choose a different name."
  return [blocker('cluster.metadata.name', `the stack ${name} in ${api.region} ${whose}`, remedy)]
}

/** Inputs to a plan other than its steps. */
interface PlanFacts {
  observed: readonly ObservedGroup[] | undefined
  /** Groups whose image name is resolved again. */
  renewed: readonly string[]
}

/** Translates the cloud-independent plan into AWS steps. */
export async function deploymentSteps(
  deployment: Deployment,
  steps: readonly PlanStep[],
  facts: PlanFacts,
): Promise<PlanStep[]> {
  const { api, files, place, programs, declaration } = deployment
  const uploads = (await missingUploads(files, programs, declaration)).length > 0 ? [uploadStep(place)] : []
  // Last, so that a bucket that is no longer public does not block a replacement.
  const publishing = await publishingSteps(deployment)
  const own = declaration.cluster.spec.aws?.stack
    ? foldSteps(declaration, steps, api.region, [])
    : await stackSteps(deployment, steps, facts)
  return [...uploads, ...own, ...publishing]
}

async function stackSteps(
  deployment: Deployment,
  steps: readonly PlanStep[],
  { observed, renewed }: PlanFacts,
): Promise<PlanStep[]> {
  const { api, declaration } = deployment
  const { cluster } = declaration
  const before = await deployedWithImages(api, ownerOf(cluster))
  const found = await lookUp(api, declaration, before, wantedImages(declaration, before, renewed))
  const images = Object.fromEntries(Object.entries(found.images).map(([group, { id }]) => [group, id]))
  // Synthesis fails if a subnet is missing. The plan already reports that as a problem.
  const after = before && ((await synthesize(deployment, before, found).catch(unlessSubnetMissing)) ?? before)
  const access = before && after && accessTemplates(before, after).at(-1)
  const first =
    before && access ? [accessStep(declaration, api.region, changesBetween(before, access), images)] : []
  const changes = before && after && changesBetween(access ?? before, after)
  const completed = async (step: PlanStep): Promise<PlanStep> => {
    if (step.action !== 'apply-stack') return checkSurge(api, declaration, step)
    const roles = (await missingLinkedRoles(api, declaration)).map(
      ({ name }) => `create the role ${name}, which is missing from your account`,
    )
    const gateways = (before ? [] : newNatZones(cluster.spec, before)).map(
      (zone) => `NAT gateway in ${zone}: it costs money, and so does its public address`,
    )
    return { ...step, changes: [...roles, ...step.changes, ...gateways], images }
  }
  const rest = foldSteps(declaration, steps, api.region, changes, observed)
  return [...first, ...(await Promise.all(rest.map(completed)))]
}

function unlessSubnetMissing(error: unknown): undefined {
  if (hasCode(error, 'aws-subnet-missing')) return undefined
  throw error
}

export const uploadStep = (place?: StorePlace): PlanStep => ({
  where: `machine binaries${place ? ` in s3://${place.bucket}` : ''}`,
  reason: 'machines download the agent and Kubernetes at their first boot',
  action: 'upload-programs',
})

async function publishingSteps({
  s3,
  serviceAccountKeys,
  declaration: { cluster },
}: Deployment): Promise<PlanStep[]> {
  const discovery = discoveryOf(cluster)
  if (!discovery || !tokenIssuerOf(cluster)?.signs) return []
  if (await isPublished(s3, discovery, await serviceAccountKeys.read(cluster.metadata.name))) return []
  const reason = 'AWS uses them to verify service account tokens'
  return [{ where: `public keys at ${discovery.issuer}`, reason, action: 'publish-keys' }]
}

export async function publishKeys({
  s3,
  serviceAccountKeys,
  declaration: { cluster },
}: Deployment): Promise<void> {
  const discovery = discoveryOf(cluster)
  if (discovery) await publish(s3, discovery, await serviceAccountKeys.ensure(cluster.metadata.name))
}

/** Deploys the images recorded in the step, even if newer ones have appeared since it was planned. */
export async function deploy(deployment: Deployment, step: StackStep, work: StackWork): Promise<void> {
  const { api, files, declaration } = deployment
  const owner = ownerOf(declaration.cluster)
  await createLinkedRoles(api, await missingLinkedRoles(api, declaration))
  const before = await deployedWithImages(api, owner)
  const images = wantedImages(declaration, before).map((image) => {
    const planned = step.images?.[image.group]
    return planned === undefined ? image : { ...image, deployedId: planned, isRenewed: false }
  })
  const found = await lookUp(api, declaration, before, images)
  const after = await synthesize(deployment, before, found)
  await keepWorkers(deployment, after)
  for (const template of step.isAccessOnly ? accessTemplates(before ?? after, after) : [after])
    await deployStack(api, owner, await files.uploadTemplate(owner.cluster, JSON.stringify(template)), work)
  await associateZone(api, declaration.cluster, found.zone)
}

/** Raises the maximum size of groups that still have surplus workers. Otherwise AWS would choose some to terminate. */
async function keepWorkers(
  { api, declaration: { cluster, groups } }: Deployment,
  template: Template,
): Promise<void> {
  const running = await scalingGroups(api, ownerOf(cluster))
  for (const [, { Properties = {} }] of resourcesOfType(template, 'AutoScaling::AutoScalingGroup')) {
    const name = (Properties['Tags'] as { Key: string; Value: string }[]).find(
      ({ Key }) => Key === tags.group,
    )?.Value
    const spec = groups.find(({ metadata }) => metadata.name === name)?.spec
    const group = running.find((one) => tagsOf(one)[tags.group] === name)
    if (group && spec?.role === 'node' && hasFixedSize(cluster, spec))
      Properties['MaxSize'] = String(Math.max(spec.size, Number(textAt(group, 'DesiredCapacity'))))
  }
}

async function synthesize(
  { place, programs, declaration }: Deployment,
  deployed: Template | undefined,
  { images, vpc, zone }: LookedUp,
): Promise<Template> {
  requirePackages()
  const [{ clusterTemplate }, agent] = await Promise.all([import('./stack/template.ts'), programs.agent()])
  return clusterTemplate({
    declaration,
    store: place,
    agentSha256: agent.sha256,
    images,
    vpc,
    zone: zone && (namesHostedZone(deployed) ? { isPrivate: zone.isPrivate } : zone),
    placement: placementOf(declaration.cluster.spec, deployed),
  })
}

type Entry = [id: string, resource: Resource]

const connectEndpointType = 'EC2::InstanceConnectEndpoint'

/**
 * The deployments that change only how operators reach machines. They come first because other steps may need that
 * access, and may fail and be rolled back while a zone is down. Pure.
 * @returns templates to deploy in order; none if access is unchanged.
 */
export function accessTemplates(before: Template, after: Template): Template[] {
  const withBastion = changedBastion(before, after)
  return [...(withBastion ? [withBastion] : []), ...movedConnectEndpoint(withBastion ?? before, after)]
}

function changedBastion(before: Template, after: Template): Template | undefined {
  const isOfBastion = ([id]: Entry): boolean => id.includes(bastionGroup)
  const [group] = resourcesOfType(after, 'EC2::SecurityGroup').filter(isOfBastion)
  if (!group || same(before.Resources[group[0]], group[1])) return undefined
  // The bastion's launch template may reference a key pair that is also new.
  const keys = resourcesOfType(after, 'EC2::KeyPair').filter(([id]) => !before.Resources[id])
  return withResources(before, [...keys, ...Object.entries(after.Resources).filter(isOfBastion)])
}

/** A VPC can have one endpoint, and CloudFormation would create its replacement before it deletes it. */
function movedConnectEndpoint(before: Template, after: Template): Template[] {
  const [entrance] = resourcesOfType(after, connectEndpointType)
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

/** Undefined if `added` references a resource that is not in the template, such as a new zone's subnet. */
function withResources(template: Template, added: readonly Entry[]): Template | undefined {
  const ids = [...Object.keys(template.Resources), ...added.map(([id]) => id)]
  const referenced = JSON.stringify(added).matchAll(/"(?:Ref":|Fn::GetAtt":\[)"(\w+)"/g)
  if ([...referenced].some(([, id = '']) => !ids.includes(id))) return undefined
  const entries = added.map((entry) => dependingOn(ids, entry))
  return { ...template, Resources: { ...template.Resources, ...Object.fromEntries(entries) } }
}

/** Groups depend on every network resource, but `DependsOn` may list only resources in the template. */
const dependingOn = (ids: readonly string[], [id, resource]: Entry): Entry => [
  id,
  resource.DependsOn
    ? { ...resource, DependsOn: resource.DependsOn.filter((one) => ids.includes(one)) }
    : resource,
]

const same = (one: unknown, other: unknown): boolean => JSON.stringify(one) === JSON.stringify(other)
