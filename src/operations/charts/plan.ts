import { digestOfFolder, type ResolvedChart, resolveChart } from '../../charts/inputs.ts'
import { removalWarnings } from '../../charts/objects.ts'
import { readReleases } from '../../charts/releases.ts'
import type { Inventory } from '../../clouds/cloud.ts'
import { messageOf, type Problem } from '../../common/errors.ts'
import { isTooNew } from '../../common/format.ts'
import { blocker, warning } from '../../common/problems.ts'
import { type ChartsPlan, planReleases } from '../../plan/charts.ts'
import { readInputs } from '../../settings/record.ts'
import { chartsOf } from '../../spec/charts/presets.ts'
import { referencesIn } from '../../spec/settings/references.ts'
import type { Declaration } from '../../spec/types.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import type { Operation } from '../operation.ts'
import { readReferences } from '../settings/inputs.ts'

const answerTimeoutMs = 10_000

export interface PlannedCharts extends ChartsPlan {
  /** The API did not answer, so there is a step for every declared chart. */
  isBlind?: boolean
  /** The data that its removals delete. `problems` has these too. */
  losses?: Problem[]
  /** With the texts that the plan has read. A new cluster gets its endpoint only after the plan. */
  resolve(endpoint: Inventory['endpoint']): ResolvedChart[]
}

/**
 * Compares the declared charts with the cluster's releases. Changes nothing, and needs no Helm.
 * @param isCreated otherwise the cluster is not asked, because it has no releases
 */
export async function planCharts(
  operation: Operation,
  declaration: Declaration,
  { endpoint, isCreated }: { endpoint: Inventory['endpoint']; isCreated: boolean },
): Promise<PlannedCharts> {
  const cluster = declaration.cluster.metadata.name
  const { resolve, problems } = await readCharts(operation, declaration)
  const wanted = resolve(endpoint).map((one) => one.wanted)
  if (!isCreated) {
    const plan = planReleases(wanted, [])
    return {
      first: [],
      last: [...plan.first, ...plan.last],
      problems: [...problems, ...plan.problems],
      resolve,
    }
  }
  const plan = await withAdminApi(
    operation,
    cluster,
    async (api) => {
      const found = planReleases(wanted, await readReleases(api))
      const removed = found.last.filter(({ action }) => action === 'remove-chart')
      const lost = await removalWarnings(
        api,
        removed.map(({ namespace, release }) => ({ namespace, name: release })),
      )
      return { ...found, losses: lost, problems: [...found.problems, ...lost] }
    },
    { timeoutMs: answerTimeoutMs },
  ).catch((error: unknown) => {
    if (isTooNew(error)) throw error
    const blind = planReleases(wanted, undefined)
    const unknown = warning(
      'cluster.spec.charts',
      `the releases are unknown, because the API does not answer: ${messageOf(error).split('\n')[0]}`,
      'Charts are installed or upgraded where necessary once it does. None is removed.',
    )
    return { ...blind, isBlind: true, problems: [...blind.problems, unknown] }
  })
  return { ...plan, problems: [...problems, ...plan.problems], resolve }
}

/** `planSettings` reports missing references, and stores their texts. */
async function readCharts(
  { store }: Operation,
  declaration: Declaration,
): Promise<Pick<PlannedCharts, 'resolve' | 'problems'>> {
  const { metadata, spec } = declaration.cluster
  const hasReferences = referencesIn({ charts: spec.charts }).length > 0
  const texts = hasReferences
    ? (await readReferences(declaration, await readInputs(store, metadata.name))).inputs
    : {}
  const problems: Problem[] = []
  const digests = new Map<string, string | undefined>()
  for (const { folder, path } of chartsOf(declaration)) {
    try {
      if (folder) digests.set(path, await digestOfFolder(folder))
    } catch (error) {
      problems.push(
        blocker(path, `${folder} cannot be read: ${messageOf(error)}`, 'Fix or remove that file.'),
      )
    }
  }
  const resolve = (endpoint: Inventory['endpoint']): ResolvedChart[] => {
    // With a public load balancer, the certificate's name is the internal one.
    const api = endpoint && { host: endpoint.certificateName ?? endpoint.address, port: endpoint.port }
    return chartsOf(declaration, api).map((chart) => resolveChart(chart, texts, digests.get(chart.path)))
  }
  for (const { chart, broken } of resolve(undefined))
    for (const key of broken)
      problems.push(
        blocker(`${chart.path}.valuesFrom`, `${key} is not a values file`, 'It must be a YAML mapping.'),
      )
  return { resolve, problems }
}
