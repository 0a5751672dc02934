import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { isKubeReason, type KubeApi } from '../../../kube/api/api.ts'
import { kubeProxySettings } from '../../../spec/settings/of-group.ts'
import { parseStoredCluster, parseStoredGroup } from '../../../state/store/declarations.ts'
import { keys } from '../../../state/store/keys.ts'
import { readKubeProxy } from '../../../state/store/settings.ts'
import { type AgentContext, folders } from '../../context.ts'
import { nodeFacts } from '../../facts.ts'
import { administrators } from '../../installed/access.ts'
import { startKeeper } from '../../installed/keeper.ts'
import { type ClusterFacts, clusterComponents } from '../installed/components.ts'
import {
  bindAdministrators,
  dropSuperAdmin,
  type Marker,
  placeOf,
  readMarker,
  revisions,
  revokeKubeadmBootstrapAccess,
  versionToInstall,
  writeMarker,
} from './cluster-phases.ts'
import type { ClusterDuty } from './duty.ts'

/** Rounds are more frequent while the cluster changes, but the desired objects rarely change. */
const everyMs = 4_000
const settlingMs = 5_000
/** Each apiserver learns of a new binding through its own watch, so it may lag. */
const bindingTries = 20
const bindingPauseMs = 100

/**
 * Passes the desired objects other than add-ons to the keeper, and updates the marker once all of them are installed. A
 * round costs one request while nothing changes.
 * @param onJoinable called once machines can join; immediately in a cluster that has run before.
 * @action boot-machine
 */
export const phasesDuty = (onJoinable: () => void): ClusterDuty => ({
  name: 'cluster-wide phases',
  start({ context, api, signal }) {
    const keeper = startKeeper({
      api,
      signal,
      reportWaiting: (reason) => context.reportWaiting('installed objects', reason),
    })
    let marker: Marker | undefined
    let kept: { facts: ClusterFacts; adopts: boolean } | undefined
    let restUntilMs = 0
    return async () => {
      if (performance.now() < restUntilMs) return
      const client = await api()
      const found = await readMarkerEnsuringAccess(client)
      marker = found ?? marker
      if (marker) onJoinable()
      const version = await versionToInstall(client, context.cluster.spec.kubernetesVersion, marker?.version)
      const facts = await clusterFacts(context, version, kept?.facts)
      const adopts = (marker?.revision ?? 0) < revisions.marked
      if (!isDeepStrictEqual(kept, { facts, adopts })) keeper.keep(clusterComponents(facts), { adopts })
      kept = { facts, adopts }
      if (!marker && (await keeper.isSettled(settlingMs, 'joining'))) onJoinable()
      if (marker && marker.revision < revisions.closed) await revokeKubeadmBootstrapAccess(client)

      const revision = Math.max(revisions.marked, marker?.revision ?? 0)
      const next = { version, revision, place: placeOf(facts.master.endpoint, facts.caPem) }
      if (!isDeepStrictEqual(found, next)) {
        if (!(await keeper.isSettled(settlingMs))) return
        await writeMarker(client, next)
      }
      restUntilMs = performance.now() + everyMs
    }
  },
})

async function readMarkerEnsuringAccess(api: KubeApi): Promise<Marker | undefined> {
  for (let tries = 0; tries < bindingTries; tries += 1) {
    try {
      const marker = await readMarker(api)
      if (tries > 0) await dropSuperAdmin()
      return marker
    } catch (error) {
      if (!isKubeReason(error, 'Forbidden')) throw error
    }
    if (tries === 0) await bindAdministrators()
    else await sleep(bindingPauseMs)
  }
  await dropSuperAdmin()
  throw new Error(
    `ClusterRoleBinding ${administrators.metadata.name} does not grant admin.conf its permissions; delete it to have it recreated`,
  )
}

/** Rereads the cluster spec, because components may have been enabled or disabled since the agent started. */
async function clusterFacts(
  context: AgentContext,
  kubernetesVersion: string,
  former: ClusterFacts | undefined,
): Promise<ClusterFacts> {
  const { store, identity, cluster } = context
  const key = keys.clusterSpec(identity.cluster)
  const [facts, caPem, stored, groups] = await Promise.all([
    nodeFacts(context),
    readFile(join(folders.pki, 'ca.crt'), 'utf8'),
    store.get(key),
    store.entries(keys.groups(identity.cluster)),
  ])
  const declared = stored ? parseStoredCluster(stored.value, key) : cluster
  const { addons } = declared.spec
  // Most clusters have no such record, and each read costs a request.
  const mayHaveFields =
    !former || Object.keys({ ...former.proxyFields, ...kubeProxySettings(declared) }).length > 0
  const proxyFields = mayHaveFields ? await readKubeProxy(store, identity.cluster) : {}
  const zones = groups
    .map((group) => parseStoredGroup(group.value, group.key).spec)
    .flatMap(({ role, size, zones }) => (role === 'master' && size > 0 ? zones : []))
  const master = { ...facts, cluster: { ...cluster, spec: { ...cluster.spec, kubernetesVersion, addons } } }
  return { master, zones: new Set(zones).size, caPem, proxyFields }
}
