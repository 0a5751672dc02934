import { InvalidInputError } from '../../base/errors.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { claimOfVolume, claimRefOf, whyUnusable } from './claims.ts'
import {
  type AnyObject,
  type Item,
  isClaim,
  isCopy,
  mounts,
  type Resource,
  templateOfClaim,
} from './objects.ts'
import type { Contents, Side } from './read-namespace.ts'
import type { RestoreFacts } from './step.ts'
import { readVolumes } from './volumes.ts'

const claimsIn = (items: readonly Item[]): AnyObject[] => items.map(({ object }) => object).filter(isClaim)

/** Completes the facts with the volumes that still exist, and with the PVCs that are only known from those. */
export async function readStorage(
  sides: { past: Side; live: KubeApi },
  snapshot: Contents,
  known: Omit<RestoreFacts, 'volumes' | 'releasedBefore' | 'recreatedVolumes' | 'snapshotContents'>,
): Promise<RestoreFacts> {
  const claims = claimsIn(known.past)
  const liveClaims = claims.length > 0 ? [...known.live.values()].filter(isClaim) : []
  const volumes = await readVolumes(sides.live, known.namespace, [...claims, ...liveClaims])
  const before = volumes.size > 0 ? await readVolumes(sides.past.api, known.namespace, []) : []
  const releasedBefore = [...before].flatMap(([name, { status }]) =>
    status?.phase === 'Released' ? [name] : [],
  )
  const recreatedVolumes = [...before].flatMap(([name, then]) =>
    !known.isOtherCluster && isRecreated(then, volumes.get(name)) ? [name] : [],
  )
  const facts = {
    ...known,
    recreatedVolumes,
    volumes,
    releasedBefore,
    snapshotContents: await snapshotContents(sides.live, known.past),
  }
  checkChosen(facts)
  return { ...facts, past: [...facts.past, ...laterClaims(facts, snapshot)] }
}

/**
 * The static provisioner offers a wiped disk under its old name. A user who recreates a PV with its data reserves it
 * for its PVC.
 */
function isRecreated(then: AnyObject, now: AnyObject | undefined): boolean {
  if (!now || now.metadata.uid === then.metadata.uid) return false
  const { name, uid } = claimRefOf(now)
  return name === undefined || ![undefined, claimRefOf(then).uid].includes(uid)
}

async function snapshotContents(api: KubeApi, items: readonly Item[]): Promise<string[]> {
  const found: string[] = []
  for (const name of items.flatMap(({ object }) => object.status?.['boundVolumeSnapshotContentName'] ?? [])) {
    const content = await api.tryGet<AnyObject>(
      `/apis/snapshot.storage.k8s.io/v1/volumesnapshotcontents/${name}`,
    )
    if (content && !content.metadata.deletionTimestamp) found.push(content.metadata.name)
  }
  return found
}

function checkChosen({ chosenVolumes, volumes, namespace, live }: RestoreFacts): void {
  const taken = new Set<string>()
  for (const name of new Set(chosenVolumes)) {
    const volume = volumes.get(name)
    const { name: claim, uid } = volume ? claimRefOf(volume) : {}
    const refuse = (why: string) =>
      new InvalidInputError(
        `--volumes: ${JSON.stringify(name)} ${why}`,
        [],
        'Run the command without --volumes and --yes to see the volumes that it offers.',
      )
    if (!claim) throw refuse(`is not a volume of a PVC in ${namespace}`)
    if (taken.has(claim)) throw refuse(`is the second volume for PVC ${claim}`)
    taken.add(claim)
    const isBound = uid && uid === live.get(`persistentvolumeclaim/${claim}`)?.metadata.uid
    const why = isBound ? undefined : whyUnusable(volume, namespace, claim)
    if (why) throw refuse(why)
  }
}

/** The usable PVs of the namespace that no PVC has, and whose PVC the restore does not cover. */
function unclaimed({ volumes, past, live, namespace }: RestoreFacts): AnyObject[] {
  const covered = new Set(claimsIn(past).map(({ metadata }) => metadata.name))
  return [...volumes.values()].filter((volume) => {
    const { name } = claimRefOf(volume)
    const isBound = live.get(`persistentvolumeclaim/${name}`)?.spec?.['volumeName'] === volume.metadata.name
    return name && !covered.has(name) && !isBound && !whyUnusable(volume, namespace, name)
  })
}

/** The PVCs of chosen volumes, and those that a workload got after the snapshot. A StatefulSet would create empty ones. */
function laterClaims(facts: RestoreFacts, { items, resources }: Contents): Item[] {
  const workloads = facts.past.map(({ object }) => object)
  const resource = resources.find(({ plural }) => plural === 'persistentvolumeclaims') as Resource
  const claims = new Map<string, AnyObject>()
  for (const volume of unclaimed(facts)) {
    const { name = '' } = claimRefOf(volume)
    const original = claimsIn(items).find(({ metadata }) => metadata.name === name)
    const isLater = !original && !isCopy(facts) && !facts.releasedBefore.includes(volume.metadata.name)
    const isUsed = workloads.some((one) => mounts(one, name) || templateOfClaim(one, name))
    if (facts.chosenVolumes.includes(volume.metadata.name) || (isLater && isUsed && !claims.has(name)))
      claims.set(name, original ?? claimOfVolume(volume, workloads))
  }
  return [...claims.values()].map((object) => ({ resource, object }))
}

/** Names the data that a restore of the whole namespace leaves behind. */
export const unclaimedWarnings = (facts: RestoreFacts): string[] =>
  (facts.named.length > 0 ? [] : unclaimed(facts)).map(
    (one) =>
      `The snapshot has no PVC ${claimRefOf(one).name}, but its volume still exists. To restore it, add \`--volumes ${one.metadata.name}\`.`,
  )
