import type { Problem } from '../../base/errors.ts'
import { type TokenIssuer, tokenIssuerOf } from '../../spec/service-accounts.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import type { Inventory } from '../inventory.ts'

const accepts = (verifier: TokenIssuer | undefined, signer: TokenIssuer | undefined): boolean =>
  !signer?.signs || verifier?.url === signer.url

/**
 * Old and new masters serve side by side during a rolling update, so each must accept the other's tokens. Otherwise
 * pods get 401 from some apiservers. Pure.
 */
export function issuerProblems(cluster: ClusterSpec, { machines }: Pick<Inventory, 'machines'>): Problem[] {
  const wanted = tokenIssuerOf(cluster)
  const running = machines
    .filter(({ role, userData }) => role === 'master' && userData)
    .map(({ userData }) => userData?.settings?.tokenIssuer)
  const roll = 'set spec.aws.tokenIssuer to `cluster`, and run `holdfast rolling-update cluster --yes`'
  const problem = (message: string, remedy: string): Problem[] => [
    { severity: 'error', path: 'cluster.spec.aws.discoveryStore', message, remedy },
  ]
  const dropped = running.find((issuer) => !accepts(wanted, issuer))
  if (dropped)
    return problem(
      `pods have tokens from ${dropped.url}, which new masters would reject`,
      `Keep the discovery store, ${roll}. You can change the store a day later.`,
    )
  if (running.every((issuer) => accepts(issuer, wanted))) return []
  return problem(
    'the running masters would reject the tokens of new ones',
    `First ${roll}. Then remove that field, and run it again.`,
  )
}
