import type { Machine } from '../../clouds/cloud.ts'
import type { EtcdClusters } from '../../clouds/control-plane.ts'
import type { DrillContext, DrillRequest } from '../../drills/drill.ts'
import { openInjector } from '../../drills/injector.ts'
import { createObserver } from '../../drills/observation.ts'
import { type KubeconfigInput, renderKubeconfig } from '../../pki/kubeconfig.ts'
import { adminEntry } from '../access/admin-entry.ts'
import { controlPlaneOf } from '../control-plane.ts'
import { type Operation, openDeclared } from '../operation.ts'

/** For clouds whose machines take minutes. They may also limit how often they are asked. */
const observeEveryMs = 2_000
/** Each connection through a tunnel starts a process. */
const proxied = { ratePerSecond: 5, steadyWrites: 15 }

/** The ways into a cluster that a drill needs. */
export async function openDrillSite(
  operation: Operation,
  cluster: string,
  request?: DrillRequest,
): Promise<DrillContext> {
  const { cloud } = await openDeclared(operation, cluster)
  const controlPlane = await controlPlaneOf(operation, cluster)
  const { machines } = await cloud.observe(cluster)
  const entry = await adminEntry(operation, cluster)
  const kubeconfig = {
    content: renderKubeconfig(request ? await pastVictim(entry, machines, controlPlane, request) : entry),
    proxy: await cloud.proxy(cluster, { pastMasters: true }),
  }
  const { names, identity } = await controlPlane.etcdAccess()
  // A way through a master would end with the victim.
  const etcdIdentity = { ...identity, proxy: await cloud.proxy(cluster) }
  const observer = await createObserver({ cloud, cluster, kubeconfig, etcds: names, etcdIdentity })
  const { returnsWithinMs, isSlow } = cloud.limits
  const timing = isSlow
    ? { fullStrengthTimeoutMs: returnsWithinMs, observeEveryMs, ...(kubeconfig.proxy ? proxied : {}) }
    : {}
  return { cloud, cluster, kubeconfig, observer, timing, injector: openInjector(cloud, operation.home.cache) }
}

/**
 * Where masters share no address, a client has that of one master. It must not be the victim's, or the drill would only
 * measure how long that machine is gone.
 */
async function pastVictim(
  entry: KubeconfigInput,
  machines: readonly Machine[],
  { etcdStatus }: EtcdClusters,
  { drill, on }: DrillRequest,
): Promise<KubeconfigInput> {
  const { hostname } = new URL(entry.server)
  if (!machines.some(({ address }) => address === hostname)) return entry
  const target = on ?? (drill === 'random' ? 'leader' : drill.target)
  const members = await etcdStatus()
  const spared = machines.find(({ id, zone }) => {
    const state = members.find(({ machine }) => machine === id)?.state
    return (state === 'leader' || state === 'follower') && ![state, id, zone].includes(target)
  })
  return spared ? { ...entry, server: entry.server.replace(hostname, spared.address) } : entry
}
