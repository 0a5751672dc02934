import { HoldfastError, type Problem } from '../../base/errors.ts'
import { foreignRelease, isUnfinished, type Release, whyOutdated } from '../../core/plan/charts.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import { ignoreKubeReason } from '../../kube/api/api-transport.ts'
import { type Chart, releaseId } from '../../spec/charts/types.ts'
import { deployRelease, type HelmContext, removeRelease } from './helm.ts'
import type { ResolvedChart } from './inputs.ts'
import { removalLosses, upgradeLosses } from './losses.ts'
import { labelsFor, markFailed, readReleases } from './releases.ts'

/** Throws if there are any losses. Undefined if the user has allowed them. */
type RefuseLosses = ((losses: Problem[]) => void) | undefined

const releaseNamed = async (api: KubeApi, id: string): Promise<Release | undefined> =>
  (await readReleases(api)).find((release) => releaseId(release) === id)

/**
 * Makes one release match its chart, and does nothing if it does. The caller holds the operation lock, so a pending
 * revision is not the work of another Holdfast.
 * @throws HelmError; HoldfastError `chart-failed` if the release is someone else's, or its folder is missing
 */
export async function ensureRelease(
  api: KubeApi,
  context: HelmContext,
  resolved: ResolvedChart,
  position: number,
  refuse: RefuseLosses,
): Promise<void> {
  const { chart, wanted } = resolved
  const release = await releaseNamed(api, releaseId(chart))
  if (release && !release.own) {
    const { message, remedy = '' } = foreignRelease(wanted)
    throw new HoldfastError('chart-failed', `Nothing is installed, because ${message}`, { remedy })
  }
  if (release && whyOutdated(wanted, release) === undefined) return
  if (wanted.chartDigest === undefined)
    throw new HoldfastError('chart-failed', `There is no chart in ${wanted.source}`, {
      remedy: 'Name the folder that has Chart.yaml.',
    })
  if (release && isUnfinished(release)) await markFailed(api, release)
  if (release?.isDeployed) refuse?.(await upgradeLosses(api, context, resolved))
  await ensureNamespace(api, chart)
  const labels = labelsFor(wanted, position, (release?.revision ?? 0) + 1)
  await deployRelease(context, resolved, { isDeployed: release?.isDeployed ?? false, labels })
}

/** Removes a release if it is Holdfast's. Its namespace stays. @throws HelmError */
export async function ensureRemoved(
  api: KubeApi,
  context: HelmContext,
  namespace: string,
  name: string,
  refuse: RefuseLosses,
): Promise<void> {
  const release = await releaseNamed(api, releaseId({ namespace, name }))
  if (!release?.own) return
  refuse?.(await removalLosses(api, release))
  await removeRelease(context, namespace, name)
}

/** The pods of presets need the host, which `podSecurity` may forbid elsewhere. */
async function ensureNamespace(api: KubeApi, { namespace: name, preset }: Chart): Promise<void> {
  const path = '/api/v1/namespaces'
  const levels = preset && name !== 'kube-system' ? ['enforce', 'warn', 'audit'] : []
  const labels = Object.fromEntries(
    levels.map((mode) => [`pod-security.kubernetes.io/${mode}`, 'privileged']),
  )
  if (await api.tryGet(`${path}/${name}`)) {
    if (levels.length > 0) await api.patch(`${path}/${name}`, { metadata: { labels } })
    return
  }
  await api
    .create(path, { apiVersion: 'v1', kind: 'Namespace', metadata: { name, labels } })
    .catch(ignoreKubeReason('AlreadyExists'))
}
