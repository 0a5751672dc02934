import { constants, existsSync } from 'node:fs'
import { open, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { ownApi } from '../../../../agent/node/own-api.ts'
import { isErrno, messageOf } from '../../../../base/errors.ts'
import { localHost } from '../../../../base/exec/local.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import type { Node } from '../../../../kube/api/objects.ts'
import { nodePath } from '../../../../kube/kubeadm/nodes.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { dataFolderIn, imagesIn, type Manifests, versionIn } from '../../../../kube/kubeadm/static-pod.ts'
import { manifestsFolder, stateFolder } from '../../host/paths.ts'
import { forcesNewCluster } from '../../manifests/etcd-guard.ts'
import { fingerprintsOf } from '../../manifests/fingerprint.ts'
import { readMemory, whyDiskUnmounted } from '../master/data-disk.ts'
import { shortfallMb } from '../master/etcd.ts'
import { pinImages, provideImage } from '../master/images.ts'
import { runtimeResponds } from '../master/kubeadm.ts'
import { standbyImages } from '../master/other-pods.ts'
import { ownPause, whyDataLost } from '../master/own-state.ts'
import { ownManifests, readSpareManifests } from '../master/static-pods.ts'
import { kubeletProblem } from '../node/kubelet-restarts.ts'
import type { HealingHost } from './healing-host.ts'

const inspectEveryMs = 30_000

/** Checks that spawn several processes, so their results are cached between reports. */
interface Inspection {
  fingerprint?: string
  keys?: string
  kubernetesVersion?: string | undefined
  lacks?: string | undefined
}

async function inspect(manifests: Manifests, isSpare: boolean): Promise<Inspection> {
  const kubernetesVersion = versionIn(manifests)
  try {
    const fingerprints = await fingerprintsOf(localHost(), manifests)
    return {
      ...fingerprints,
      kubernetesVersion,
      lacks: isSpare ? await whySpareUnready(manifests) : undefined,
    }
  } catch (error) {
    return { kubernetesVersion, lacks: messageOf(error) }
  }
}

async function whySpareUnready(manifests: Manifests): Promise<string | undefined> {
  const problem = await kubeletProblem()
  if (problem) return `its kubelet is unhealthy: ${problem}`
  if (!(await runtimeResponds())) return 'its container runtime is not responding'
  const [needed, others] = [imagesIn(manifests), standbyImages()]
  try {
    for (const image of needed) await provideImage(image)
  } catch (error) {
    return messageOf(error)
  }
  // A master without kube-vip is better than none, so this neither holds up nor prevents a failover.
  void keepImages(needed, others)
  return undefined
}

let keeping: Promise<unknown> | undefined

/** Runs once at a time, because a pull can take minutes. */
function keepImages(present: readonly string[], others: readonly string[]): Promise<unknown> {
  keeping ??= Promise.allSettled(others.map(provideImage))
    .then(() => pinImages([...present, ...others]))
    .catch(() => {})
    .finally(() => {
      keeping = undefined
    })
  return keeping
}

/** Returns the last inspection and refreshes it in the background, because an image pull can take minutes. */
function inspector(): (manifests: Manifests, isSpare: boolean) => Inspection {
  let last = { key: '', atMs: 0, found: {} as Inspection }
  let isRunning = false
  return (manifests, isSpare) => {
    const key = JSON.stringify([manifests, isSpare])
    if (!isRunning && (key !== last.key || performance.now() - last.atMs > inspectEveryMs)) {
      isRunning = true
      void inspect(manifests, isSpare)
        // A manifest is not valid YAML.
        .catch((error: unknown): Inspection => ({ lacks: messageOf(error) }))
        .then((found) => {
          last = { key, atMs: performance.now(), found }
          isRunning = false
        })
    }
    const lacks = 'it is checking its files'
    if (key !== last.key) return { lacks }
    // A good result must expire if the runtime or the disk hangs.
    return performance.now() - last.atMs > 2 * inspectEveryMs ? { ...last.found, lacks } : last.found
  }
}

/** The etcd data directory, or its nearest existing parent. */
function existingFolder(manifests: Manifests): string {
  let folder = dataFolderIn(manifests)
  while (!existsSync(folder)) folder = dirname(folder)
  return folder
}

/** A learner needs space for both the snapshot and the database that it builds from it. */
async function whyNoSpace(manifests: Manifests, sizeBytes: number): Promise<string | undefined> {
  const lackingMb = await shortfallMb(existingFolder(manifests), 2 * sizeBytes)
  return lackingMb > 0 ? `${dataFolderIn(manifests)} needs ${lackingMb} MB more disk space` : undefined
}

/** Linux's O_TMPFILE. kubeadm requires an empty data directory, and an unnamed file is never left behind. */
const unnamed = 0o20000000 | constants.O_DIRECTORY | constants.O_WRONLY

/**
 * A read-only or failing disk still reports free space. etcd often has a dedicated disk. @throws Error
 * @action keep-files
 */
export async function testDisk(): Promise<void> {
  for (const folder of [existingFolder(readSpareManifests() ?? {}), stateFolder, dirname(manifestsFolder)])
    await writeIn(folder).catch((cause: unknown) => {
      throw new Error(`${folder}: ${messageOf(cause)}`, { cause })
    })
}

async function writeIn(folder: string): Promise<void> {
  const file = await open(folder, unnamed, 0o600).catch(async (error: unknown) => {
    if (!isErrno(error, 'ENOTSUP', 'EISDIR')) throw error
    const named = await open(`${folder}/.holdfast-test`, 'w', 0o600)
    await rm(`${folder}/.holdfast-test`)
    return named
  })
  await file
    .write(Buffer.alloc(4096))
    .then(() => file.sync())
    .finally(() => file.close())
}

/** Describes this master or spare, for its own decision and for the leader's. @param zone the declared zone */
export function ownReporter(name: string, zone: string | undefined): HealingHost['describe'] {
  const inspected = inspector()
  const labelled = zoneReader(name)
  return async ({ state, sizeBytes }) => {
    const [running, spare] = [ownManifests(), readSpareManifests()]
    // A serving member evidently has its disk and its data.
    const memory = state === 'serves' ? undefined : await readMemory()
    const manifests = { ...spare, ...running }
    const hasManifests = Object.keys(running).length > 0
    const isStandingBy = spare !== undefined && !hasManifests
    const unmounted = state === 'serves' ? undefined : await whyDiskUnmounted(manifests)
    const { lacks, ...digests } = inspected(manifests, isStandingBy)
    // Without a recorded mount point, a missing mount would look like data loss.
    const mayHaveLost = memory && !unmounted && running.etcd && state === 'silent'
    return {
      hasManifests,
      hasSpareManifests: spare !== undefined,
      hasEveryManifest: masterManifests.every((component) => manifests[component]),
      isMounted: !unmounted,
      isStandingBy,
      unfit: unmounted ?? (isStandingBy ? (lacks ?? (await whyNoSpace(manifests, sizeBytes))) : undefined),
      lostData: mayHaveLost ? await whyDataLost(name, manifests) : undefined,
      ...digests,
      zone: zone ?? labelled(),
      pause: await ownPause(),
      doubt:
        running.etcd && forcesNewCluster(running.etcd)
          ? `etcd on ${name} has --force-new-cluster set, so its next start will remove all other members. Remove the flag`
          : undefined,
    }
  }
}

/** Returns the cached value of the Node's zone label. */
function zoneReader(name: string): () => string | undefined {
  let last: { zone?: string | undefined; atMs: number } = { atMs: Number.NEGATIVE_INFINITY }
  const read = async (): Promise<void> => {
    const node = await (await ownApi(inKubernetes('kubelet.conf'))()).get<Node>(nodePath(name))
    last.zone = node.metadata?.labels?.['topology.kubernetes.io/zone']
  }
  return () => {
    if (performance.now() - last.atMs > inspectEveryMs) {
      last = { ...last, atMs: performance.now() }
      // If the API is down, the cached zone still holds.
      void read().catch(() => {})
    }
    return last.zone
  }
}
