import { isMarked } from '../../core/plan/recycle-bin.ts'
import { valueAt } from '../../spec/value-at.ts'
import {
  type AnyObject,
  controllerOf,
  isCopy,
  mounts,
  nameOf,
  restoredFrom,
  templateOfClaim,
  typeOf,
} from './objects.ts'
import type { RestoreFacts, Step } from './step.ts'

/** Decides which PV a restored PVC binds to. Pure. */

/** No PV has this name, so a PVC that requests it stays Pending, and no provisioner acts on it. */
export const noVolume = 'not-restored'

const wasRecreated = 'was recreated, so it may have been wiped'
const howToGetEmpty = 'For an empty volume, use --empty-volumes; if the PVC exists, delete it first'

export const claimRefOf = ({ spec }: AnyObject): Partial<Record<'namespace' | 'name' | 'uid', string>> =>
  spec?.['claimRef'] ?? {}

export const volumeNameOf = ({ spec }: AnyObject): string | undefined =>
  spec?.['volumeName'] as string | undefined

export const isRetained = ({ spec }: AnyObject): boolean =>
  spec?.['persistentVolumeReclaimPolicy'] === 'Retain'

/** Why a new PVC with this name cannot have the volume. */
export function whyUnusable(
  volume: AnyObject | undefined,
  namespace: string,
  claim: string,
): string | undefined {
  if (!volume) return 'no longer exists'
  const holder = claimRefOf(volume)
  if (holder.name && (holder.namespace !== namespace || holder.name !== claim))
    return `now belongs to ${holder.namespace}/${holder.name}`
  // Kubernetes may be reclaiming the volume right now.
  const isDoomed = holder.uid && !isRetained(volume)
  return volume.metadata.deletionTimestamp || isDoomed ? 'is being deleted' : undefined
}

const createdAt = (object: AnyObject | undefined): string => object?.metadata.creationTimestamp ?? ''

/** The usable PVs whose claimRef names this PVC, newest first. */
const volumesFor = ({ metadata: { name } }: AnyObject, { volumes, namespace }: RestoreFacts): AnyObject[] =>
  [...volumes.values()]
    .filter((one) => claimRefOf(one).name === name && !whyUnusable(one, namespace, name))
    .sort((one, other) => createdAt(other).localeCompare(createdAt(one)))

export const chosenVolume = (claim: AnyObject, facts: RestoreFacts): string | undefined =>
  volumesFor(claim, facts).find(({ metadata }) => facts.chosenVolumes.includes(metadata.name))?.metadata.name

const offer = (volumes: readonly AnyObject[]): string =>
  volumes.map((one) => `\`--volumes ${one.metadata.name}\` (created ${createdAt(one)})`).join(' or ')

const otherData = (volumes: readonly AnyObject[]): string | undefined =>
  volumes.length > 0
    ? `another PVC of this name left data behind. To bind that instead, add ${offer(volumes)}`
    : undefined

/** The PV that the PVC had when it was deleted, as far as that is known. */
function formerVolumes(claim: AnyObject, facts: RestoreFacts): AnyObject[] {
  const all = volumesFor(claim, facts)
  const name = volumeNameOf(claim)
  const own =
    name === undefined || facts.recreatedVolumes.includes(name) ? undefined : facts.volumes.get(name)
  // In another cluster, a PV's name alone proves nothing.
  if (
    own &&
    (all.includes(own) || (!isCopy(facts) && !whyUnusable(own, facts.namespace, claim.metadata.name)))
  )
    return [own]
  const reserved = all.filter((one) => [undefined, claim.metadata.uid].includes(claimRefOf(one).uid))
  if (reserved.length > 0 || name !== undefined || isCopy(facts)) return reserved
  return all.filter(({ metadata }) => !facts.releasedBefore.includes(metadata.name))
}

interface ClaimPlan extends Pick<Step, 'volume' | 'warning' | 'obstacle'> {
  /** If undefined, Kubernetes provisions a volume. */
  volumeName?: string
}

/** For a PVC that is to be created. */
export function planClaim(claim: AnyObject, facts: RestoreFacts): ClaimPlan {
  const chosen = chosenVolume(claim, facts)
  if (chosen) return { volumeName: chosen, volume: chosen }
  const [all, former, name] = [volumesFor(claim, facts), formerVolumes(claim, facts), volumeNameOf(claim)]
  if (former.length > 1) return { obstacle: `several volumes may have its data. Add ${offer(former)}` }
  const volume = former[0]?.metadata.name
  const warning = otherData(all.filter((one) => one !== former[0]))
  if (volume) return { volumeName: volume, volume, warning }
  if (name === undefined) return { warning }
  const state = facts.isOtherCluster
    ? 'is not reserved for it in this cluster'
    : (whyUnusable(facts.volumes.get(name), facts.namespace, claim.metadata.name) ?? wasRecreated)
  const why = facts.isBeside ? "a copy does not get the original's volume" : `its volume ${name} ${state}`
  if (facts.allowsEmpty) return { warning: `${why}, so it gets an empty volume` }
  if (facts.isBeside || claim.status?.phase === 'Pending')
    return {
      volumeName: facts.isBeside ? noVolume : name,
      warning: `${why}, so it stays Pending. ${howToGetEmpty}`,
    }
  return {
    obstacle: warning ? `${why}, but ${warning}` : why,
    warning: 'to restore it without its data, add --empty-volumes',
  }
}

/** For a PVC that exists. GitOps tools and StatefulSets recreate a deleted PVC with an empty volume. */
export function checkClaim(
  past: AnyObject,
  live: AnyObject,
  facts: RestoreFacts,
): Pick<Step, 'warning' | 'obstacle'> {
  const [then, now] = [volumeNameOf(past), volumeNameOf(live)]
  if (chosenVolume(past, facts)) return {}
  const isRestored = live.metadata.annotations?.[restoredFrom] !== undefined
  const isOther = ({ metadata }: AnyObject): boolean => metadata.name !== now
  const others = volumesFor(past, facts).filter(isOther)
  // The snapshot may already have the recreated PVC. Its predecessor's volume is then older than the namespace.
  const home = facts.live.get(`namespace/${facts.namespace}`)
  const isOlder = (one: AnyObject | undefined): boolean => !!one && createdAt(one) < createdAt(home)
  const former = formerVolumes(past, facts)
  const lost = others.filter(
    (one) =>
      former.includes(one) || (isMarked(one) && isOlder(one) && !isOlder(facts.volumes.get(now ?? ''))),
  )
  if (lost.length > 0 && !facts.allowsEmpty && !isRestored)
    return {
      obstacle: `it was recreated without its data, which still exists. Pause any GitOps sync, then add ${offer(lost)}. To keep the new volume, add --empty-volumes`,
    }
  if (others.length > 0) return { warning: otherData(others) }
  if (now && !facts.volumes.has(now)) {
    const reason = `it has no volume. ${howToGetEmpty}`
    return facts.isBeside || past.status?.phase !== 'Bound' ? { warning: reason } : { obstacle: reason }
  }
  if (!then || (then === now && (isRestored || !facts.recreatedVolumes.includes(now)))) return {}
  const warning =
    then === now
      ? `its volume ${now} ${wasRecreated}`
      : `it is no longer bound to volume ${then}, so its data does not match the snapshot`
  return facts.allowsEmpty || isRestored || isCopy(facts)
    ? { warning }
    : { obstacle: `${warning}. To accept that, add --empty-volumes` }
}

export const podsUsing = (claim: AnyObject, objects: Iterable<AnyObject>): AnyObject[] =>
  [...objects].filter((one) => typeOf(one) === 'pod' && mounts(one, claim.metadata.name))

/** A PVC's volume cannot change, so `--volumes` deletes the PVC and creates it again. */
export function planReplacement(live: AnyObject, facts: RestoreFacts): Pick<Step, 'warning' | 'obstacle'> {
  const pods = podsUsing(live, facts.live.values())
  const bare = pods.filter((pod) => !controllerOf(pod)).map(nameOf)
  if (bare.length > 0)
    return { obstacle: `first delete ${bare.join(', ')}, which no controller would recreate` }
  const present = facts.volumes.get(volumeNameOf(live) ?? '')
  const fate =
    present && isMarked(present)
      ? 'goes to the recycle bin, and is deleted when it expires'
      : 'is retained until you delete it'
  const sentences = [
    'it is deleted and created again',
    ...(present ? [`Its current volume ${present.metadata.name} ${fate}`] : []),
    ...(pods.length > 0 ? [`This restarts ${pods.map(nameOf).join(', ')}`] : []),
  ]
  return { warning: sentences.join('. ') }
}

/** Rebuilds a PVC that the snapshot lacks from its PV. @param workloads a StatefulSet among them adds its labels */
export function claimOfVolume(volume: AnyObject, workloads: readonly AnyObject[]): AnyObject {
  const { name = '' } = claimRefOf(volume)
  const {
    accessModes,
    storageClassName = '',
    volumeMode,
    volumeAttributesClassName,
    capacity,
  } = volume.spec ?? {}
  const set = workloads.find((one) => templateOfClaim(one, name))
  const template = set && templateOfClaim(set, name)?.metadata
  const labels = { ...template?.labels, ...(valueAt(set, ['spec', 'selector', 'matchLabels']) as object) }
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name, labels, annotations: template?.annotations },
    spec: {
      accessModes,
      storageClassName,
      volumeMode,
      volumeAttributesClassName,
      resources: { requests: capacity },
    },
  }
}

/** How to save the data of terminating PVCs. Empty if none of their volumes would be deleted. */
export function howToRetain(claims: readonly AnyObject[], volumes: RestoreFacts['volumes']): string {
  const doomed = claims
    .flatMap((one) => volumes.get(volumeNameOf(one) ?? '') ?? [])
    .filter((one) => !isRetained(one))
  if (doomed.length === 0) return ''
  const names = doomed.map(({ metadata }) => metadata.name).join(' ')
  return `First retain its volumes to save their data: \`kubectl patch pv ${names} -p '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'\`. `
}
