import { andList, truncated } from '../../spec/nearest.ts'
import type { Inventory, Machine } from '../inventory.ts'

/** A PersistentVolumeClaim whose volume attaches only to machines in one zone. */
export interface ZonalClaim {
  /** `NAMESPACE/NAME`. */
  claim: string
  zone: string
}

/** The claims that the cloud knows, for when the API is unreachable. They include released volumes. */
export const zonalClaimsOf = ({ claims = [] }: Pick<Inventory, 'claims'>): ZonalClaim[] =>
  claims.flatMap(({ namespace, name, zone }) => (zone ? [{ claim: `${namespace}/${name}`, zone }] : []))

export const countIn = (items: readonly { zone: string }[], zone: string): number =>
  items.filter((one) => one.zone === zone).length

/** Where a group starts its next machine, unless a plan chooses the zone. */
export function emptiestZone(zones: readonly string[], taken: readonly string[]): string | undefined {
  const count = (zone: string) => taken.filter((other) => other === zone).length
  return [...zones].sort((one, other) => count(one) - count(other))[0]
}

/** The claims that no pod can use. Without workers, the masters run the applications. */
export function strandedClaims(
  claims: readonly ZonalClaim[],
  machines: readonly Pick<Machine, 'role' | 'zone'>[],
): ZonalClaim[] {
  const workers = machines.filter(({ role }) => role === 'node')
  return claims.filter(({ zone }) => countIn(workers.length > 0 ? workers : machines, zone) === 0)
}

const maxNamed = 5

/** `shop/data in us-east-1a` */
export function describeClaims(claims: readonly ZonalClaim[]): string {
  const named = claims.map(({ claim, zone }) => `${claim} in ${zone}`)
  return andList(truncated(named, maxNamed))
}
