import type { AddonName, Declaration } from '../../spec/types.ts'
import { loadBalancerCheck } from './addon-load-balancer.ts'
import { metricsCheck } from './addon-metrics-server.ts'
import { claimsCheck, storageCheck } from './addon-storage.ts'
import type { ApiCheck } from './check.ts'

const checks: Record<AddonName, ApiCheck[]> = {
  storage: [storageCheck, claimsCheck],
  loadBalancer: [loadBalancerCheck],
  metricsServer: [metricsCheck],
}

/** Checks for the cluster's add-ons. `up` does not wait for them. */
export const addonChecks = ({ cluster }: Declaration): ApiCheck[] =>
  (Object.keys(checks) as AddonName[])
    .filter((name) => cluster.spec.addons[name])
    .flatMap((name) => checks[name])
