import { describeClaims, strandedClaims, type ZonalClaim, zonalClaimsOf } from '../../../core/plan/zones.ts'
import type { PersistentVolume } from '../../../kube/api/objects.ts'
import { type Check, passed, warned } from '../../checks/check.ts'
import type { ApiContext } from '../../checks/context.ts'

/** The claims that are bound to a volume in one zone. Kubernetes' and CSI drivers' topology keys all end in `/zone`. */
export async function boundZonalClaims(context: Pick<ApiContext, 'objects'>): Promise<ZonalClaim[]> {
  const volumes = await context.objects<PersistentVolume>('/api/v1/persistentvolumes')
  return volumes.flatMap(({ spec, status }) => {
    const [zone, ...others] = new Set(
      spec?.nodeAffinity?.required?.nodeSelectorTerms
        ?.flatMap(({ matchExpressions = [] }) => matchExpressions)
        .flatMap(({ key, operator, values = [] }) =>
          key.endsWith('/zone') && operator === 'In' ? values : [],
        ),
    )
    if (status?.phase !== 'Bound' || !spec?.claimRef || !zone || others.length > 0) return []
    return [{ claim: `${spec.claimRef.namespace}/${spec.claimRef.name}`, zone }]
  })
}

/** Only a warning, because the claim may be unused, or its group may have been scaled down on purpose. */
export const volumeZones: Check = {
  name: 'volume-zones',
  title: 'Every volume has a worker in its zone',
  async run(context) {
    const inventory = await context.inventory()
    // Other checks report an unreachable API.
    const claims = await boundZonalClaims(context).catch(() => zonalClaimsOf(inventory))
    const running = inventory.machines.filter(({ state }) => state !== 'stopped')
    const stranded = strandedClaims(claims, running)
    if (stranded.length === 0) return passed(`${claims.length} bound`)
    return warned(
      `no worker can attach ${describeClaims(stranded)}. Scale up a group that has the zone, or move a worker that no volume needs with \`holdfast delete instance\``,
    )
  },
}
