import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { messageOf } from '../../../base/errors.ts'
import { localHost } from '../../../base/exec/local.ts'
import type { OwnState } from '../../../core/healing/own.ts'
import type { HostReport } from '../../../core/healing/pool.ts'
import { controlPlaneFingerprint } from '../manifests/fingerprint.ts'
import { dataFolderIn, imagesIn, type Manifests, versionIn } from '../manifests/static-pod.ts'
import { lackingMbFor } from './etcd.ts'
import { provideImages } from './kubeadm.ts'
import { kubeletProblem } from './kubelet-restarts.ts'
import { type MemberMemory, ownPause, remember, whyDataLost, whyUnmounted } from './own-state.ts'
import { generationIn, type Probe } from './pool.ts'
import { readSpareManifests } from './spare.ts'
import { ownManifests } from './static-pods.ts'

const inspectEveryMs = 30_000

/** The findings that take several processes, so they are not repeated for each report. */
interface Inspection {
  fingerprint?: string
  kubernetesVersion?: string | undefined
  lacks?: string | undefined
}

async function inspect(manifests: Manifests, isSpare: boolean): Promise<Inspection> {
  const fingerprint = await controlPlaneFingerprint(localHost(), manifests)
  return {
    fingerprint,
    kubernetesVersion: versionIn(manifests),
    lacks: isSpare ? await whyLacking(manifests) : undefined,
  }
}

async function whyLacking(manifests: Manifests): Promise<string | undefined> {
  const problem = await kubeletProblem()
  if (problem) return `its kubelet is broken: ${problem}`
  const [image] = (await provideImages(imagesIn(manifests))) ?? []
  return image && `it lacks the image ${image}`
}

/** Returns the last inspection of these manifests, and starts the next one when it is due. Pulling an image may take minutes. */
function inspector(): (manifests: Manifests, isSpare: boolean) => Inspection {
  let last = { key: '', atMs: 0, found: {} as Inspection }
  let isRunning = false
  return (manifests, isSpare) => {
    const key = JSON.stringify([manifests, isSpare])
    if (!isRunning && (key !== last.key || performance.now() - last.atMs > inspectEveryMs)) {
      isRunning = true
      void inspect(manifests, isSpare)
        .catch(
          (error: unknown): Inspection => ({
            kubernetesVersion: versionIn(manifests),
            lacks: messageOf(error),
          }),
        )
        .then((found) => {
          last = { key, atMs: performance.now(), found }
          isRunning = false
        })
    }
    return key === last.key ? last.found : { lacks: 'it is checking its files' }
  }
}

/** A learner gets a snapshot, and then makes its database from it. */
async function whyNoRoom(manifests: Manifests, probes: readonly Probe[]): Promise<string | undefined> {
  const folder = dataFolderIn(manifests)
  let existing = folder
  while (!existsSync(existing)) existing = dirname(existing)
  const sizeBytes = Math.max(...probes.map(({ status }) => status?.dbSizeBytes ?? 0))
  const lackingMb = await lackingMbFor(existing, 2 * sizeBytes)
  return lackingMb > 0 ? `the disk of ${folder} lacks ${lackingMb} MB` : undefined
}

/** @param generation the latest that any master or spare has */
type OwnReporter = (
  probes: readonly Probe[],
  memory: MemberMemory | undefined,
  generation: number | undefined,
) => Promise<OwnState & HostReport>

/** Describes this master or spare, for its own decision and for the leader's. */
export function ownReporter(name: string): OwnReporter {
  const inspected = inspector()
  return async (probes, memory, generation = 0) => {
    const [running, spare] = [ownManifests(), readSpareManifests()]
    const manifests = { ...spare, ...running }
    const hasManifests = Object.keys(running).length > 0
    const isStandingBy = spare !== undefined && !hasManifests
    const own = probes.find((one) => one.name === name)
    // Masters that a recovery has left out may still have a quorum among themselves, and load balancers would use them.
    const serves = own?.members !== undefined && generationIn(own) >= generation
    const unmounted = serves ? undefined : whyUnmounted(memory)
    if (serves || (isStandingBy && !unmounted))
      await remember(manifests, Math.max(memory?.generation ?? 0, generation))
    const { fingerprint, kubernetesVersion, lacks } = inspected(manifests, isStandingBy)
    // Without a memory of its disk, a missing mount would look like lost data.
    const mayHaveLost = memory && !unmounted && running.etcd && !own?.status
    return {
      name,
      hasManifests,
      hasSpareManifests: spare !== undefined,
      isStandingBy,
      serves,
      unfit: unmounted ?? (isStandingBy ? (lacks ?? (await whyNoRoom(manifests, probes))) : undefined),
      lostData: mayHaveLost ? await whyDataLost(name, manifests) : undefined,
      fingerprint,
      kubernetesVersion,
      reaches: probes.flatMap((one) => (one.members ? one.name : [])),
      pause: await ownPause(),
    }
  }
}
