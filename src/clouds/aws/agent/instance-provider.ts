import { readFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Ending, Identity, InstanceProvider, SeatVolume } from '../../../agent/instance-provider.ts'
import { bucketClient } from '../../../base/aws/bucket.ts'
import { type AwsClient, awsClient } from '../../../base/aws/client.ts'
import { HoldfastError, messageOf } from '../../../base/errors.ts'
import { until } from '../../../base/until.ts'
import type { Machine } from '../../../core/inventory.ts'
import type { EtcdName } from '../../../spec/types.ts'
import { parseStoredCluster } from '../../../state/store/declarations.ts'
import { keys } from '../../../state/store/keys.ts'
import { openS3Store } from '../../../state/store/s3.ts'
import { type Owner, ownerTags, tags, terminationHook } from '../spec/tags.ts'
import { agentSettingsFormat, assetKey, kubeletFlags, settingsFile } from '../user-data.ts'
import { attachOwn } from './attach.ts'
import { callAutoScaling } from './auto-scaling.ts'
import { bucketBackups } from './backups.ts'
import { type Ec2, Ec2Error, ec2 } from './ec2.ts'
import type { Metadata } from './metadata.ts'
import { linkRawDisks } from './raw-disks.ts'

/** How often EC2 is polled. It slows down to twice a minute, to stay far below the account's rate limits. */
const machinesBackOff = { firstMs: 2_000, longestMs: 30_000 }
/** Short at first: a volume that is missing twice, 250 ms apart, may be replaced. */
const volumesBackOff = { firstMs: 200, longestMs: 30_000 }
const attachBackOff = { firstMs: 1_000, longestMs: 10_000 }
/**
 * EC2 stops listing a terminated instance after about an hour, and may not list a new one for a few seconds. An
 * unknown instance therefore counts as terminated only after it has been missing for this long.
 */
const forgottenMs = 60_000
/** EC2 waits about four minutes for a hung instance to shut down, and a new one first downloads Kubernetes. */
const bootMs = 10 * 60_000
const downloadTimeoutMs = 5 * 60_000

/** The agent's side of AWS. It needs the instance's role and metadata service, and `settingsFile`. */
export async function awsInstanceProvider(metadata: Metadata): Promise<InstanceProvider> {
  const settings = agentSettingsFormat.parse(await readFile(settingsFile, 'utf8'), settingsFile)
  const { region, bucket, prefix, cluster, uuid } = settings
  const owner: Owner = { cluster, uuid }
  const { credentials } = metadata
  const id = await metadata.read('meta-data/instance-id')
  const zone = await metadata.read('meta-data/placement/availability-zone')
  const address = await metadata.read('meta-data/local-ipv4')
  const { AWS_ENDPOINT_URL: endpoint } = process.env
  const aws = { region, credentials, endpoint }
  const store = openS3Store({ ...aws, bucket, prefix })
  const client = awsClient(aws)
  const api = ec2(client)
  const providerId = `aws:///${zone}/${id}`
  const nodeLabels = {
    'topology.kubernetes.io/region': region,
    'node.kubernetes.io/instance-type': await metadata.read('meta-data/instance-type'),
    ...settings.settings.nodeLabels,
  }
  const identity: Identity = {
    ...settings,
    settings: { ...settings.settings, nodeLabels },
    // Load balancer names contain uppercase letters, which kubeadm rejects.
    endpoint: { ...settings.endpoint, address: settings.endpoint.address.toLowerCase() },
    machineId: id,
    zone,
    address,
    providerId,
    account: JSON.parse(await metadata.read('dynamic/instance-identity/document')).accountId,
    kubeletFlags,
  }

  const volumes = perKey((seat) => withBackOff(() => api.volumes({ ...owner, seat }), volumesBackOff))
  const volume = perKey((volumeId) =>
    withBackOff(() => api.volumes({ id: volumeId }).catch(unlessDeleted), volumesBackOff),
  )
  const attach = perKey((volumeId) => withBackOff(() => attachOwn(api, id, volumeId), attachBackOff))
  // The agent retries until EC2 lists the new volume.
  const created = perKey((seat) =>
    perKey((etcd: EtcdName) => withBackOff(() => create(seat, etcd), machinesBackOff)),
  )
  const { machines, hasEnded } = livingMachines(api, owner)

  return {
    identify: async () => identity,
    machines,
    hasEnded,
    async volumes(seat, expected) {
      const listed = await volumes(seat)()
      if (expected === undefined || listed.some((one) => one.id === expected)) return listed
      return [...listed, ...(await volume(expected)()).filter((one) => one.seat === seat)]
    },
    attach: async (volumeId) => ({ device: await attach(volumeId)() }),
    createVolume: (seat, etcd) => created(seat)(etcd)(),
    linkRawDisks: () => linkRawDisks(api, id, settings.settings.rawDisks?.length ?? 0),
    ...repairCalls(client, api),
    bootMs,
    ending: () => untilTerminationNotice(metadata, client, { id, group: () => api.scalingGroup(id) }),
    async download(sha256, toFile) {
      const path = `/${bucket}/${assetKey(prefix, sha256)}`
      const { status } = await bucketClient(aws)(
        { service: 's3', method: 'GET', path, toFile },
        downloadTimeoutMs,
      )
      if (status !== 200)
        throw new HoldfastError('aws-refused', `s3:/${path} cannot be read: status ${status}`)
    },
    store: () => store,
    restMs: 60_000,
    backups: bucketBackups({ ...aws, bucket, prefix }, store, cluster),
  }

  async function create(seat: string, etcd: EtcdName): Promise<SeatVolume> {
    return api.createVolume({
      zone,
      sizeGib: await declaredSize(etcd),
      tags: { Name: `${etcd}-${seat}.${cluster}`, ...ownerTags(owner), [tags.seat]: seat, [tags.etcd]: etcd },
      token: `${id}-${etcd}`,
    })
  }

  async function declaredSize(etcd: EtcdName): Promise<number> {
    const stored = await store.get(keys.clusterSpec(cluster))
    if (!stored)
      throw new HoldfastError('cluster-not-found', `Cluster "${cluster}" not found in ${store.location}`)
    return parseStoredCluster(stored.value, keys.clusterSpec(cluster)).spec.etcd[etcd].volumeSizeGib
  }
}

/** Terminating through the auto scaling group first deregisters the instance and waits for its agent. */
export const repairCalls = (
  client: AwsClient,
  api: Pick<Ec2, 'reboot'>,
): Pick<InstanceProvider, 'restart' | 'terminate'> => ({
  restart: (machineId) => api.reboot(machineId),
  terminate: (machineId) =>
    callAutoScaling(client, 'TerminateInstanceInAutoScalingGroup', {
      InstanceId: machineId,
      ShouldDecrementDesiredCapacity: 'false',
    }),
})

/** EC2 is eventually consistent, so a machine that was listed once is kept until it is reported as terminated. */
export function livingMachines(
  api: Pick<Ec2, 'instances'>,
  owner: Owner,
  now: () => number = () => performance.now(),
): Required<Pick<InstanceProvider, 'machines' | 'hasEnded'>> {
  const known = new Map<string, Machine>()
  const unknownSince = new Map<string, number>()

  async function askFor(machineId: string): Promise<boolean> {
    try {
      const [found] = await api.instances({ id: machineId })
      if (found) {
        unknownSince.delete(machineId)
        return found.state === 'terminated'
      }
    } catch (error) {
      if (!(error instanceof Ec2Error && error.reason.startsWith('InvalidInstanceID'))) throw error
    }
    const since = unknownSince.get(machineId) ?? now()
    unknownSince.set(machineId, since)
    return now() - since >= forgottenMs
  }
  const ended = perKey((machineId) => withBackOff(() => askFor(machineId), machinesBackOff, now))
  const hasEnded = (machineId: string): Promise<boolean> => ended(machineId)()

  async function list(): Promise<Machine[]> {
    const listed = await api.instances(owner)
    for (const { machine, state } of listed) {
      if (state === 'terminated') known.delete(machine.id)
      else known.set(machine.id, machine)
    }
    const missing = [...known.keys()].filter((id) => !listed.some(({ machine }) => machine.id === id))
    for (const id of missing) if (await hasEnded(id)) known.delete(id)
    return [...known.values()]
  }

  return { machines: withBackOff(list, machinesBackOff, now), hasEnded }
}

function unlessDeleted(error: unknown): [] {
  if (error instanceof Ec2Error && error.reason === 'InvalidVolume.NotFound') return []
  throw error
}

function perKey<T, Key extends string = string>(make: (key: Key) => T): (key: Key) => T {
  const made = new Map<string, T>()
  return (key) => {
    const found = made.get(key) ?? make(key)
    made.set(key, found)
    return found
  }
}

const growth = 1.5

/**
 * Caches the last result, failures included, and backs off while it stays the same. AWS rate limits apply to the whole
 * account, and the agent's loops call several times a second.
 */
export function withBackOff<T>(
  ask: () => Promise<T>,
  { firstMs, longestMs }: { firstMs: number; longestMs: number },
  now: () => number = () => performance.now(),
): () => Promise<T> {
  let last: { answer: Promise<T>; untilMs: number } | undefined
  let lastText: string | undefined
  let pauseMs = firstMs

  const remember = (current: NonNullable<typeof last>, text: string): void => {
    pauseMs = text === lastText ? Math.min(growth * pauseMs, longestMs) : firstMs
    lastText = text
    current.untilMs = now() + pauseMs
  }

  return () => {
    if (last && now() < last.untilMs) return last.answer
    const current = { answer: ask(), untilMs: Number.POSITIVE_INFINITY }
    last = current
    current.answer.then(
      (value) => remember(current, JSON.stringify(value) ?? ''),
      (error: unknown) => remember(current, messageOf(error)),
    )
    return current.answer
  }
}

const pollIntervalMs = 5_000
const spotNoticeMs = 120_000

/**
 * Waits until the auto scaling group terminates this instance, or EC2 announces a spot interruption. An interrupted
 * instance terminates two minutes later, which cannot be postponed.
 * @see https://docs.aws.amazon.com/autoscaling/ec2/userguide/retrieving-target-lifecycle-state-through-imds.html
 * @see https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/spot-instance-termination-notices.html
 */
async function untilTerminationNotice(
  { tryRead }: Pick<Metadata, 'tryRead'>,
  client: AwsClient,
  instance: { id: string; group(): Promise<string> },
): Promise<Ending> {
  const groupWaits = async () =>
    (await tryRead('meta-data/autoscaling/target-lifecycle-state')) === 'Terminated'
  const isSpot = (await tryRead('meta-data/instance-life-cycle')) !== 'on-demand'
  const isInterrupted = async () => isSpot && (await tryRead('meta-data/spot/instance-action')) !== undefined
  while (!(await groupWaits()) && !(await isInterrupted())) await sleep(pollIntervalMs)
  const hook = async () => ({
    AutoScalingGroupName: await instance.group(),
    InstanceId: instance.id,
    LifecycleHookName: terminationHook,
  })
  return {
    async postpone() {
      if (await groupWaits()) await callAutoScaling(client, 'RecordLifecycleActionHeartbeat', await hook())
    },
    async proceed() {
      // After a spot interruption, the lifecycle hook may start late. The instance terminates either way.
      if (!(await until(groupWaits, { timeoutMs: spotNoticeMs, everyMs: pollIntervalMs }))) return
      await callAutoScaling(client, 'CompleteLifecycleAction', {
        ...(await hook()),
        LifecycleActionResult: 'CONTINUE',
      })
    },
  }
}
