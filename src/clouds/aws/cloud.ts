import { parseBucketUrl } from '../../aws/bucket.ts'
import { awsClient } from '../../aws/client.ts'
import type { Credentials } from '../../aws/sign.ts'
import { textAt } from '../../aws/xml.ts'
import { backupBucket } from '../../backups/bucket.ts'
import { HoldfastError, type Problem } from '../../common/errors.ts'
import { regionIn } from '../../spec/aws-zones.ts'
import type { Declaration } from '../../spec/types.ts'
import type { Home } from '../../system/home.ts'
import type { Cloud, Inventory, PlanStep } from '../cloud.ts'
import { type AwsApi, AwsRefusedError, awsApi, numbered } from './api.ts'
import { deleteBalancer, drainTarget, targetsOf } from './balancers.ts'
import { type BucketFiles, bucketFiles } from './bucket.ts'
import { changesBetween } from './changes.ts'
import { clusterProxy } from './cluster-proxy.ts'
import { endInGroup, resizeGroup, untilEnded } from './group-size.ts'
import { deleteSecurityGroupsOfServices, untilFree } from './leftovers.ts'
import { lookUp } from './look-up.ts'
import { machineAccess } from './machine-access.ts'
import { observeCluster } from './observe.ts'
import { type MachinePrograms, missingUploads } from './programs.ts'
import { sshEntrance } from './ssh-entrance.ts'
import type { StorePlace } from './stack/roles.ts'
import type { Template } from './stack/template.ts'
import { deleteStack, deployedTemplate, deployStack, type StackWork, stackStatus } from './stack-api.ts'
import { foldDeletion, foldSteps, stackName } from './steps.ts'
import { tags } from './tags.ts'

export interface AwsCloudOptions {
  home: Pick<Home, 'dir'>
  /** Where the state store is. Machines need one in S3, so without it nothing is on AWS yet. */
  storeUrl: string
  /** Asked before each request. */
  credentials: () => Promise<Credentials>
  /** An AWS-compatible endpoint. Default: AWS itself. */
  endpoint?: string | undefined
  declared(cluster: string): Promise<Declaration | undefined>
  programs: MachinePrograms
  stop: AbortSignal
}

const nothing: Inventory = { groups: [], machines: [], volumes: [] }
/** For one attempt: describing everything in a large account takes a while. */
const answerTimeoutMs = 30_000
/** Node has 110 MB. */
const uploadTimeoutMs = 15 * 60_000

/** The operator's side of AWS. A cluster is one stack of CloudFormation, and the volumes of etcd. */
export function openAwsCloud(options: AwsCloudOptions): Cloud {
  const { credentials, endpoint, declared, programs } = options
  const store = parseBucketUrl(options.storeUrl)
  /** Regions by machine: a machine's ID does not tell. */
  const homes = new Map<string, AwsApi>()
  const homeOf = (machineId: string): AwsApi => {
    const api = homes.get(machineId)
    if (api) return api
    throw new HoldfastError('machine-not-found', `There is no machine "${machineId}"`, { exitCode: 2 })
  }
  const access = machineAccess(options.home)
  const inventories = new Map<string, Inventory>()
  const proxies = new Map<string, Promise<string>>()
  const client = (region: string, timeoutMs: number) =>
    awsClient({ region, credentials, endpoint, timeoutMs })
  const apiOf = ({ cluster }: Declaration): AwsApi => {
    const region = regionIn(cluster.spec.zones)
    return awsApi(client(region, answerTimeoutMs), region)
  }
  const filesOf = ({ region }: AwsApi, place: StorePlace): BucketFiles =>
    bucketFiles(client(region, uploadTimeoutMs), region, place)

  async function template(api: AwsApi, place: StorePlace, declaration: Declaration): Promise<Template> {
    const [{ clusterTemplate }, { images, vpc }, agent] = await Promise.all([
      import('./stack/template.ts'),
      lookUp(api, declaration),
      programs.agent(),
    ])
    return clusterTemplate({ declaration, store: place, agentSha256: agent.sha256, images, vpc })
  }

  async function applySteps(steps: readonly PlanStep[], declaration: Declaration): Promise<PlanStep[]> {
    const { cluster } = declaration
    const api = apiOf(declaration)
    const own: PlanStep[] = []
    if (!store || (await missingUploads(filesOf(api, store), programs, declaration)).length > 0) {
      const where = `programs of machines${store ? ` in s3://${store.bucket}` : ''}`
      own.push({
        where,
        reason: 'machines download the agent and Kubernetes at their first boot',
        action: 'upload-programs',
      })
    }
    if (cluster.spec.aws?.stack) return [...own, ...foldSteps(declaration, steps, api.region, [])]
    const before = store && (await deployedTemplate(api, stackName(cluster.metadata.name)))
    const changes = before && changesBetween(before, await template(api, store, declaration))
    const observed = inventories.get(cluster.metadata.name)?.groups
    return [...own, ...foldSteps(declaration, steps, api.region, changes, observed)]
  }

  async function known(
    cluster: string,
  ): Promise<{ api: AwsApi; place: StorePlace; declaration: Declaration }> {
    const declaration = await declared(cluster)
    if (declaration && store) return { api: apiOf(declaration), place: store, declaration }
    throw new HoldfastError('cluster-not-found', `${options.storeUrl} has no cluster ${cluster} on AWS`)
  }

  async function observe(cluster: string): Promise<Inventory> {
    const declaration = store && (await declared(cluster))
    if (!declaration) return nothing
    const api = apiOf(declaration)
    const seen = await observeCluster(api, declaration.cluster)
    for (const { id } of seen.machines) homes.set(id, api)
    inventories.set(cluster, seen)
    return seen
  }

  return {
    kind: 'aws',
    keepsBackups: true,
    returnsWithinMs: 8 * 60_000,
    ...(store ? { backups: backupBucket({ ...store, credentials, endpoint }, options.home.dir) } : {}),
    async check(declaration) {
      const { problems } = store ? await lookUp(apiOf(declaration), declaration) : { problems: [noBucket] }
      return [...missingPackages(), ...problems, ...foreignStack(declaration)]
    },
    observe,
    ownSteps: (_, steps, declaration) => applySteps(steps, declaration),
    async ownDeletion(cluster, steps) {
      if (!store) return []
      const { api, declaration } = await known(cluster)
      const hasStack = (await stackStatus(api, stackName(cluster))) !== undefined
      return foldDeletion(declaration.cluster, steps, hasStack)
    },
    agentSha256: async () => (await programs.agent()).sha256,
    async carryOut(cluster, step, report) {
      const { api, place, declaration } = await known(cluster)
      const id = `${step.action} ${step.where}`
      const onProgress = (detail: string) => report({ type: 'step-progress', id, detail })
      const work: StackWork = { onProgress, stop: options.stop }
      const name = stackName(cluster)
      switch (step.action) {
        case 'upload-programs':
          for (const upload of await missingUploads(filesOf(api, place), programs, declaration))
            await upload(onProgress)
          return
        case 'apply-stack': {
          const text = JSON.stringify(await template(api, place, declaration))
          const url = await filesOf(api, place).uploadTemplate(cluster, text)
          return deployStack(api, name, url, { [tags.cluster]: cluster }, work)
        }
        case 'drain-endpoint':
          return drainTarget(api, cluster, step.machine)
        case 'delete-load-balancer':
          return deleteBalancer(api, step.balancer)
        case 'delete-stack':
          await deleteSecurityGroupsOfServices(api, cluster)
          return deleteStack(api, name, work)
        case 'delete-volume':
          return deleteVolume(api, step.volume)
        case 'delete-claim':
          return deleteVolume(api, step.claim)
        case 'set-group':
          return resizeGroup(api, cluster, step.group)
        case 'terminate-machine':
          if (!(await endInGroup(api, declaration, step.machine, step.shrink === true)))
            await terminate(api, step.machine)
          return untilEnded(api, step.machine, onProgress)
        default:
          throw new Error(`${step.action} is part of the stack`)
      }
    },
    async power(machineId, action) {
      const api = homeOf(machineId)
      if (action === 'kill') return terminate(api, machineId)
      await api.call('ec2', 'RebootInstances', numbered('InstanceId', [machineId]))
    },
    host: (machineId) => access(homeOf(machineId).region, machineId),
    async terminal(machineId, command) {
      const host = await access(homeOf(machineId).region, machineId)
      // Explains a failed login, which `ssh` in the user's terminal would not do.
      await host.run(['true'])
      return host.command(command, true)
    },
    console: (machineId) => consoleOf(homeOf(machineId), machineId),
    async proxy(cluster, { pastMasters } = { pastMasters: false }) {
      const { network } = inventories.get(cluster) ?? (await observe(cluster))
      if (!network) return undefined
      const { api } = await known(cluster)
      if (!(await sshEntrance(api, network.device))) return undefined
      const latest = () => inventories.get(cluster) ?? nothing
      const key = `${cluster} ${pastMasters}`
      const proxy = proxies.get(key) ?? clusterProxy(latest, (id) => access(api.region, id), pastMasters)
      proxies.set(key, proxy)
      return proxy
    },
    async endpointTargets(cluster) {
      const { api } = await known(cluster)
      return targetsOf(api, cluster)
    },
  }
}

async function terminate(api: AwsApi, machineId: string): Promise<void> {
  await api.call('ec2', 'TerminateInstances', numbered('InstanceId', [machineId])).catch((error: unknown) => {
    if (!(error instanceof AwsRefusedError && error.reason === 'InvalidInstanceID.NotFound')) throw error
  })
}

/** Older instance types only keep the output from their boot. */
async function consoleOf(api: AwsApi, machineId: string): Promise<string> {
  const ask = (more: Record<string, string>) =>
    api.call('ec2', 'GetConsoleOutput', { InstanceId: machineId, ...more })
  const answer = await ask({ Latest: 'true' }).catch((error: unknown) => {
    if (error instanceof AwsRefusedError && error.reason === 'UnsupportedOperation') return ask({})
    throw error
  })
  return Buffer.from(textAt(answer, 'output'), 'base64').toString()
}

/** A terminating machine keeps its volumes for a few seconds. */
const deleteVolume = (api: AwsApi, volumeId: string): Promise<void> =>
  untilFree(() => api.call('ec2', 'DeleteVolume', { VolumeId: volumeId }))

const noBucket: Problem = {
  severity: 'error',
  blocks: 'update',
  path: 'state',
  message: 'machines on AWS need the state store in an S3 bucket',
  remedy: 'Create the cluster with --state s3://BUCKET.',
}

const foreignStack = ({ cluster }: Declaration): Problem[] => {
  const { stack } = cluster.spec.aws ?? {}
  if (!stack) return []
  const message = `the stack ${stack} is only changed with \`cdk deploy\``
  return [{ severity: 'warning', path: 'cluster.spec.aws.stack', message }]
}

/** The CDK is too large to install for every user. */
function missingPackages(): Problem[] {
  try {
    import.meta.resolve('aws-cdk-lib/core')
    return []
  } catch {
    const message = 'the packages for AWS are not installed'
    return [
      {
        severity: 'error',
        blocks: 'update',
        path: 'host.packages',
        message,
        remedy: 'Run `holdfast --install-only`.',
      },
    ]
  }
}
