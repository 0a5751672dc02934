import { setTimeout as sleep } from 'node:timers/promises'
import { machineNode } from '../../assets/versions.ts'
import { parseBucketUrl } from '../../base/aws/bucket.ts'
import { awsClient } from '../../base/aws/client.ts'
import { operatorAws } from '../../base/aws/operator.ts'
import type { Credentials } from '../../base/aws/sign.ts'
import { exitCodes } from '../../base/error-codes.ts'
import { blocker, HoldfastError, type Problem, warning } from '../../base/errors.ts'
import type { Home } from '../../base/system/home.ts'
import type { Inventory } from '../../core/inventory.ts'
import type { ZoneSpread } from '../../core/steps.ts'
import { regionIn } from '../../spec/aws-zones.ts'
import type { Declaration } from '../../spec/types.ts'
import { backupBucket } from '../../state/backups/bucket.ts'
import { backupFolder } from '../../state/backups/folder.ts'
import { tryReadDeclared } from '../../state/declared.ts'
import { ensureClusterPki, verifyingKeys } from '../../state/pki/cluster-pki.ts'
import type { Cloud, InstanceGroups, OpenCloud, Provisioner } from '../cloud.ts'
import { agentBundle, remoteSoftware } from '../software.ts'
import { type AwsApi, awsApi, numbered } from './api.ts'
import { type MachineArtifacts, missingUploads } from './artifacts.ts'
import { deleteBalancer, drainTarget, machineSubnets, targetsOf } from './balancers.ts'
import { bucketFiles } from './bucket.ts'
import { clusterProxy } from './cluster-proxy.ts'
import { findConnectEndpoint } from './connect-endpoint.ts'
import {
  type Deployment,
  deploy,
  deploymentProblems,
  deploymentSteps,
  publishKeys,
  type ServiceAccountKeys,
  uploadStep,
} from './deployment.ts'
import { resizeGroup, terminateInGroup, untilTerminated } from './groups.ts'
import { disassociateZones } from './hosted-zone.ts'
import { consoleOf, machineAccess, terminate } from './instances.ts'
import { type LaunchZones, openLaunchZones } from './launch-zones.ts'
import { deleteLeftovers, leftoversOfServices, untilFree } from './leftovers.ts'
import { describeMachineType } from './machine-type.ts'
import { observeCluster } from './observe.ts'
import { missingPackages } from './packages.ts'
import { type Owner, ownerOf } from './spec/tags.ts'
import type { StorePlace } from './stack/roles.ts'
import { deleteStack, type StackWork, stackStatus } from './stack-api.ts'
import { foldDeletion, foldSteps } from './steps.ts'
import { placeWorkers } from './worker-zones.ts'

interface AwsCloudOptions {
  home: Pick<Home, 'dir'>
  /** Machines need a state store in S3, so any other URL means that nothing is deployed yet. */
  storeUrl: string
  /** Called before each request. */
  credentials: () => Promise<Credentials>
  /** An AWS-compatible endpoint. Default: AWS itself. */
  endpoint?: string
  /** How long to retry throttled requests. */
  throttledMs?: number
  /** The region to try first for the bucket. It must be in the bucket's partition. */
  region?: string
  declared(cluster: string): Promise<Declaration | undefined>
  programs: MachineArtifacts
  serviceAccountKeys: ServiceAccountKeys
  stop: AbortSignal
}

const nothing: Inventory = { groups: [], machines: [], volumes: [] }
/** Per attempt. Describing everything in a large account takes a while. */
const answerTimeoutMs = 30_000
/** The Node.js binary is 110 MB. */
const uploadTimeoutMs = 15 * 60_000
/** EC2 is eventually consistent. The next round of a deletion must find what the machines created last. */
const listingLagMs = 5_000

export const openCloud: OpenCloud = (context) => {
  const { home, store, report, stop } = context
  const { node, programs } = remoteSoftware({ cache: home.cache, report, stop })
  const cloud = openAwsCloud({
    serviceAccountKeys: verifyingKeys(store),
    ...operatorAws(),
    home,
    storeUrl: store.location,
    stop,
    declared: async (cluster) => (await tryReadDeclared(store, cluster))?.declaration,
    programs: {
      agent: agentBundle(context, 'clouds/aws/agent/main'),
      node: (arch) => ({ sha256: machineNode.sha256[arch], path: async () => (await node(arch)).path() }),
      archive: (version, arch) => programs(arch, version),
    },
  })
  const apply: Provisioner['apply'] = async (cluster, step, ...rest) => {
    // Masters may create the CAs, but not overwrite what a deleted cluster with the same name left in S3.
    if (step.action === 'apply-stack') await ensureClusterPki(store, cluster)
    return cloud.apply(cluster, step, ...rest)
  }
  return { ...cloud, apply }
}

/** The operator's side of AWS. A cluster consists of one CloudFormation stack and the etcd volumes. */
export function openAwsCloud(options: AwsCloudOptions): Cloud & InstanceGroups {
  const { credentials, endpoint, declared, programs } = options
  const store = parseBucketUrl(options.storeUrl)
  /** The API of each machine's region, because a machine's ID does not reveal it. */
  const homes = new Map<string, AwsApi>()
  const homeOf = (machineId: string): AwsApi => {
    const api = homes.get(machineId)
    if (api) return api
    throw new HoldfastError('machine-not-found', `Machine "${machineId}" not found`)
  }
  const access = machineAccess(options.home)
  const inventories = new Map<string, Inventory>()
  const proxies = new Map<string, Promise<string>>()
  const client = (region: string, timeoutMs: number) =>
    awsClient({ region, credentials, endpoint, timeoutMs, throttledMs: options.throttledMs })
  const apiOf = ({ cluster }: Declaration): AwsApi => {
    const region = regionIn(cluster.spec.zones)
    return awsApi(client(region, answerTimeoutMs), region)
  }
  const deploymentOf = (declaration: Declaration, place: StorePlace): Deployment => {
    const api = apiOf(declaration)
    const files = bucketFiles(client(api.region, uploadTimeoutMs), api.region, place)
    const { region } = api
    const anonymous = awsClient({ region, credentials, endpoint, anonymous: true })
    const s3 = { region, anonymous, signed: client(region, answerTimeoutMs) }
    return { api, files, s3, place, programs, declaration, serviceAccountKeys: options.serviceAccountKeys }
  }

  async function known(cluster: string): Promise<Deployment & { owner: Owner }> {
    const declaration = await declared(cluster)
    if (declaration && store)
      return { ...deploymentOf(declaration, store), owner: ownerOf(declaration.cluster) }
    throw new HoldfastError('cluster-not-found', `AWS cluster ${cluster} not found in ${options.storeUrl}`, {
      exitCode: exitCodes.failed,
    })
  }

  async function observe(cluster: string): Promise<Inventory> {
    const declaration = store && (await declared(cluster))
    if (!declaration) return nothing
    const api = apiOf(declaration)
    const inventory = await observeCluster(api, declaration.cluster)
    for (const { id } of inventory.machines) homes.set(id, api)
    inventories.set(cluster, inventory)
    return inventory
  }

  let zoneChanges: Promise<unknown> = Promise.resolve()
  /** One at a time, because parallel steps would overwrite each other's subnets. Undefined unless it is a worker group. */
  async function inZones<T>(
    { api, declaration }: Deployment,
    name: string | undefined,
    spread: ZoneSpread | undefined,
    action: (zones: LaunchZones) => Promise<T>,
  ): Promise<T | undefined> {
    const group = declaration.groups.find(({ metadata }) => metadata.name === name)
    if (group?.spec.role !== 'node') return undefined
    const result = zoneChanges.then(() => openLaunchZones(api, declaration, group, spread)).then(action)
    zoneChanges = result.catch(() => {})
    return result
  }

  const host: Cloud['host'] = async (machineId) => access(homeOf(machineId).region, machineId)
  const backups = store
    ? backupBucket({ ...store, credentials, endpoint, region: options.region }, options.home.dir)
    : backupFolder(options.home)

  return {
    // An EC2 Instance Connect Endpoint allows 20 connections, and throttles bulk transfers.
    limits: { transfersAtOnce: 4, returnsWithinMs: 8 * 60_000, isSlow: true },
    faults: { needsConsent: true, hasVolumes: true, storeFolder: undefined },
    backups: async () => backups,
    async upload(cluster, file) {
      const { files } = await known(cluster)
      if (!(await files.has(file.sha256))) await files.upload(file)
    },
    publishKeys: async (cluster) => publishKeys(await known(cluster)),
    async check(declaration) {
      const problems = store ? await deploymentProblems(deploymentOf(declaration, store)) : [noBucket]
      return [...missingPackages(), ...problems, ...cdkStackWarnings(declaration)]
    },
    observe,
    async plan(cluster, steps, declaration, renewed = []) {
      if (store)
        return deploymentSteps(deploymentOf(declaration, store), steps, {
          observed: inventories.get(cluster)?.groups,
          renewed,
        })
      const changes = declaration.cluster.spec.aws?.stack ? [] : undefined
      return [uploadStep(), ...foldSteps(declaration, steps, apiOf(declaration).region, changes)]
    },
    async placeWorkers(steps, facts) {
      const { declaration, inventory } = facts
      const subnets =
        inventory.endpoint && (await machineSubnets(apiOf(declaration), ownerOf(declaration.cluster)))
      return placeWorkers(steps, { ...facts, deployedZones: [...(subnets?.keys() ?? [])] })
    },
    machineType: (declaration, type) => describeMachineType(apiOf(declaration), type),
    async planDeletion(cluster, steps) {
      if (!store) return []
      const { api, declaration, owner } = await known(cluster)
      const [status, leftovers] = await Promise.all([
        stackStatus(api, owner),
        leftoversOfServices(api, owner),
      ])
      return foldDeletion(declaration.cluster, steps, status !== undefined, leftovers)
    },
    agentSha256: async () => (await programs.agent()).sha256,
    async apply(cluster, step, report, drain) {
      const deployment = await known(cluster)
      const { api, files, declaration, owner } = deployment
      const id = `${step.action} ${step.where}`
      const onProgress = (detail: string) => report({ type: 'step-progress', id, detail })
      const work: StackWork = { onProgress, stop: options.stop }
      switch (step.action) {
        case 'upload-programs':
          for (const upload of await missingUploads(files, programs, declaration)) await upload(onProgress)
          return
        case 'publish-keys':
          return publishKeys(deployment)
        case 'apply-stack':
          await deploy(deployment, step, work)
          // Any deployment may have restored the template's subnets.
          for (const { name } of step.isAccessOnly ? (await observe(cluster)).groups : step.groups)
            await inZones(deployment, name, undefined, ({ reset }) => reset())
          return
        case 'set-zones':
          return inZones(deployment, step.group, step.spread, ({ reset }) => reset())
        case 'drain-endpoint':
          return drainTarget(api, owner, step.machine)
        case 'delete-load-balancer':
          return deleteBalancer(api, step.balancer)
        case 'delete-leftovers':
          return deleteLeftovers(api, step)
        case 'delete-stack':
          await disassociateZones(api, declaration.cluster)
          await deleteStack(api, owner, work)
          return sleep(listingLagMs)
        case 'delete-volume':
          return deleteVolume(api, step.volume)
        case 'delete-claim':
          return deleteVolume(api, step.claim)
        case 'set-group':
          await inZones(deployment, step.group.name, step.spread, ({ grow }) => grow(step.group.size))
          return resizeGroup(api, owner, step.group)
        case 'terminate-machine': {
          const { machine, spread, shrink = false } = step
          const { group, role } = inventories.get(cluster)?.machines.find(({ id }) => id === machine) ?? {}
          const isInGroup =
            (spread &&
              (await inZones(deployment, group, spread, (zones) => zones.terminate(machine, shrink)))) ??
            (await terminateInGroup(api, declaration, machine, shrink))
          // The group would wait while a worker's agent drains it.
          if (!isInGroup || (drain?.cloudOnly && role === 'node')) await terminate(api, machine)
          return untilTerminated(api, step.machine, onProgress)
        }
        default:
          throw new Error(`${step.action} is part of the stack`)
      }
    },
    async power(machineId, action) {
      const api = homeOf(machineId)
      if (action === 'kill') return terminate(api, machineId)
      await api.call('ec2', 'RebootInstances', numbered('InstanceId', [machineId]))
    },
    host,
    async terminal(machineId, command) {
      const host = await access(homeOf(machineId).region, machineId)
      // Explains a failed login, which `ssh` in the user's terminal would not do.
      await host.run(['true'])
      return host.command(command, true)
    },
    console: (machineId) => consoleOf(homeOf(machineId), machineId),
    async proxy(cluster, through) {
      const { network } = inventories.get(cluster) ?? (await observe(cluster))
      if (!network) return undefined
      const { api } = await known(cluster)
      if (!(await findConnectEndpoint(api, network.device))) return undefined
      const latest = () => inventories.get(cluster) ?? nothing
      const key = `${cluster} ${through ?? ''}`
      const proxy = proxies.get(key) ?? clusterProxy(latest, (id) => access(api.region, id), through)
      proxies.set(key, proxy)
      return proxy
    },
    async endpointTargets(cluster) {
      const { api, owner } = await known(cluster)
      return targetsOf(api, owner)
    },
  }
}

/** A terminating machine keeps its volumes for a few seconds. */
const deleteVolume = (api: AwsApi, volumeId: string): Promise<void> =>
  untilFree(() => api.call('ec2', 'DeleteVolume', { VolumeId: volumeId }))

const noBucket: Problem = blocker(
  'state',
  'machines on AWS need the state store in an S3 bucket',
  'Create the cluster with --state s3://BUCKET.',
)

const cdkStackWarnings = ({ cluster }: Declaration): Problem[] => {
  const { stack } = cluster.spec.aws ?? {}
  if (!stack) return []
  const message = `the stack ${stack} can only be changed with \`cdk deploy\``
  return [warning('cluster.spec.aws.stack', message)]
}
