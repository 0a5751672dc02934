import { type Check, type CheckResult, outcome } from '../../control-plane/checks/check.ts'
import { runCheck } from '../../control-plane/checks/run.ts'
import { type Chart, releaseId } from '../../spec/charts/types.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import type { Cluster } from '../operation.ts'
import { chartErrors } from './objects.ts'

/** Whether the declared releases are deployed, and their workloads ready. Needs no Helm. */
export function checkCharts(cluster: Cluster, charts: readonly Chart[]): Promise<CheckResult> {
  const check: Check<undefined> = {
    name: 'charts',
    title: 'Charts are deployed and ready',
    run: async () =>
      outcome(
        await withAdminApi(cluster, (api) => chartErrors(api, charts)),
        charts.map(releaseId).join(', '),
      ),
  }
  return runCheck(check, undefined)
}
