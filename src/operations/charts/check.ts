import { type Check, type CheckResult, outcome } from '../../control-plane/checks/check.ts'
import { runCheck } from '../../control-plane/checks/run.ts'
import type { KubeApi, KubeObject } from '../../kube/api/api.ts'
import { type Workload, whyUnready } from '../../kube/api/rollout.ts'
import { type Chart, releaseId } from '../../spec/charts/types.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import type { Cluster } from '../operation.ts'
import { podNetworkErrors } from './pod-network.ts'
import { readReleases } from './releases.ts'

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

/** Helm puts this label and two annotations on every object of a release. */
const byHelm = 'app.kubernetes.io/managed-by=Helm'

type Named = { namespace: string; name: string }

const belongsTo = (release: Named, { metadata }: KubeObject): boolean =>
  metadata?.annotations?.['meta.helm.sh/release-name'] === release.name &&
  metadata.annotations['meta.helm.sh/release-namespace'] === release.namespace

const workloadKinds = ['Deployment', 'StatefulSet', 'DaemonSet'] as const

async function workloadsOf(api: KubeApi, kind: (typeof workloadKinds)[number]): Promise<Workload[]> {
  const path = `/apis/apps/v1/${kind.toLowerCase()}s?labelSelector=${encodeURIComponent(byHelm)}`
  return (await api.list<Workload>(path)).items.map((one) => ({ ...one, kind }))
}

/** Why the declared releases are unhealthy, one sentence each. */
async function chartErrors(api: KubeApi, charts: readonly Chart[]): Promise<string[]> {
  const [releases, ...workloads] = await Promise.all([
    readReleases(api),
    ...workloadKinds.map((kind) => workloadsOf(api, kind)),
  ])
  const problems = await Promise.all(
    charts.map(async (chart) => {
      const release = releases.find((one) => releaseId(one) === releaseId(chart))
      const update = 'Run `holdfast update cluster`'
      if (!release?.own) return [`${releaseId(chart)} is not installed by Holdfast. ${update}`]
      if (release.status !== 'deployed')
        return [`${releaseId(chart)} has status ${release.status}. ${update}`]
      const own = workloads.flat().filter((one) => belongsTo(chart, one))
      const reasons = own.flatMap((one) => whyUnready(one) ?? [])
      return reasons.map((reason) => `${releaseId(chart)}: ${reason}`)
    }),
  )
  const hasNetwork = charts.some(({ preset }) => preset?.isPodNetwork)
  return [...problems.flat(), ...(hasNetwork ? await podNetworkErrors(api) : [])]
}
