import { checkClaim, chosenVolume, howToRetain, planReplacement, podsUsing, volumeNameOf } from './claims.ts'
import { changedFields } from './diff.ts'
import { lacksFieldOwners } from './field-owners.ts'
import {
  type AnyObject,
  addressFields,
  historyTypes,
  type Item,
  isClaim,
  isCopy,
  isToken,
  nameOf,
  restoredFrom,
  typeOf,
  unfinished,
} from './objects.ts'
import { planCreation, staysInternal } from './plan-creation.ts'
import { planSkip } from './skips.ts'
import type { RestoreFacts, Step } from './step.ts'

/** Never overwritten: Kubernetes would reject the change, or a PVC would lose its volume. */
const unchangeable = [...historyTypes, 'namespace', 'persistentvolumeclaim', 'pod']

/** The step for an object that exists in the cluster. Pure. @param wanted the object as `portable` returns it */
export function planExisting(item: Item, wanted: AnyObject, live: AnyObject, facts: RestoreFacts): Step {
  const chosen = isClaim(live) && chosenVolume(live, facts)
  if (chosen && chosen !== volumeNameOf(live)) {
    const creation = planCreation(item, wanted, facts)
    const fields = changedFields(creation.object, live)
    return { ...creation, action: 'replace', live, fields, ...planReplacement(live, facts) }
  }
  const type = typeOf(wanted)
  const { annotations = {} } = live.metadata
  const keepsScale = wouldDeleteClaims(wanted, live)
  const keptFields = [
    ...(type === 'service' ? addressFields : []),
    ...(type === 'cronjob.batch' && isCopy(facts) ? ['suspend'] : []),
    ...(keepsScale ? ['replicas', 'ordinals'] : []),
  ]
  const marks = Object.entries(annotations).filter(([key]) => key === restoredFrom || key === unfinished)
  const object = {
    ...wanted,
    ...(keptFields.length > 0 && {
      spec: { ...wanted.spec, ...Object.fromEntries(keptFields.map((field) => [field, live.spec?.[field]])) },
    }),
    metadata: {
      ...live.metadata,
      labels: wanted.metadata.labels,
      annotations: { ...wanted.metadata.annotations, ...Object.fromEntries(marks) },
    },
    status: live.status,
  }
  const step = { item, object, live, fields: changedFields(object, live) }
  if (live.metadata.deletionTimestamp)
    return {
      ...step,
      action: 'keep',
      obstacle: `it is being deleted. ${beforeDeletion(live, facts)}Wait until it is gone`,
    }
  const isFixed =
    unchangeable.includes(type) || isToken(wanted) || (type === 'service' && staysInternal(wanted, facts))
  if (facts.overwrites && step.fields.length > 0 && !isFixed && !facts.needed.has(nameOf(live))) {
    const skip = planSkip(item, facts)
    if (skip) return { ...step, action: 'keep', ...skip }
    const owned = item.resource.isCustom && !facts.named.includes(nameOf(live)) && claimOwnedBy(live, facts)
    if (owned) {
      const obstacle = `its operator could delete ${nameOf(owned)} to match the backup. Specify it with --object to overwrite it`
      return { ...step, action: 'keep', obstacle }
    }
    const ofScale = keepsScale ? 'it keeps its replicas, because scaling down would delete PVCs' : undefined
    const warning = item.resource.isCustom
      ? 'its operator will act on this change, which may delete something'
      : (ofScale ?? restartWarning(live, facts))
    return { ...step, action: 'overwrite', warning }
  }
  return {
    ...step,
    action: annotations[unfinished] || lacksFieldOwners(live) ? 'finish' : 'keep',
    ...(isClaim(live) && checkClaim(item.object, live, facts)),
  }
}

/** What the user must do about an object that is being deleted. Empty if waiting is enough. */
export function beforeDeletion(live: AnyObject, facts: RestoreFacts): string {
  if (!isClaim(live)) return ''
  const pods = podsUsing(live, facts.live.values()).filter(
    ({ metadata, spec }) => spec?.['nodeName'] && !metadata.deletionTimestamp,
  )
  const unblock = pods.length > 0 ? `It remains until you delete ${pods.map(nameOf).join(', ')}. ` : ''
  return `${facts.allowsEmpty ? '' : howToRetain([live], facts.volumes)}${unblock}`
}

function restartWarning(object: AnyObject, { live }: RestoreFacts): string | undefined {
  const isReader = (one: AnyObject): boolean =>
    typeOf(one) === 'pod' && JSON.stringify(one.spec).includes(`"${object.metadata.name}"`)
  return ['configmap', 'secret'].includes(typeOf(object)) && [...live.values()].some(isReader)
    ? 'running pods may keep its current values until you restart them'
    : undefined
}

function claimOwnedBy(owner: AnyObject, { live }: RestoreFacts): AnyObject | undefined {
  const owned = new Set([owner])
  // Iterating over a Set also visits the items added during the loop.
  for (const { metadata } of owned)
    for (const one of live.values())
      if (one.metadata.ownerReferences?.some(({ uid }) => uid === metadata.uid)) owned.add(one)
  return [...owned].find(isClaim)
}

function wouldDeleteClaims({ spec = {} }: AnyObject, live: AnyObject): boolean {
  const { whenScaled } = (spec['persistentVolumeClaimRetentionPolicy'] ?? {}) as { whenScaled?: string }
  const isShifted = JSON.stringify(spec['ordinals']) !== JSON.stringify(live.spec?.['ordinals'])
  return whenScaled === 'Delete' && (isShifted || Number(spec['replicas']) < Number(live.spec?.['replicas']))
}
