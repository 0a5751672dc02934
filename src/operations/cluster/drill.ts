import type { Machine } from '../../clouds/cloud.ts'
import type { EtcdClusters } from '../../clouds/control-plane.ts'
import { HoldfastError } from '../../common/errors.ts'
import type { Report } from '../../common/events.ts'
import {
  createObserver,
  type DrillMoment,
  type DrillReport,
  type KillMasterOptions,
  killMaster,
  killMasterBounds,
} from '../../drills/index.ts'
import { type KubeconfigInput, renderKubeconfig } from '../../pki/kubeconfig.ts'
import { adminEntry } from '../access/admin-entry.ts'
import { withOperationLock } from '../base/lock.ts'
import { controlPlaneOf } from '../control-plane.ts'
import { type Operation, openDeclared } from '../operation.ts'

/** For clouds whose machines take minutes. They may also limit how often they are asked. */
const observeEveryMs = 2_000
/** Each connection through a tunnel starts a process. */
const proxied = { ratePerSecond: 5, steadyWrites: 15 }

export interface DrillOptions extends KillMasterOptions {
  /** Run the drill even if the cluster is not complete. */
  force?: boolean
  /** See `DrillContext`. */
  application?: string | undefined
}

/** How a drill is shown while it runs. */
export interface DrillView {
  watch(moment: DrillMoment): void
  report: Report
}

/** Kills one master's machine while a client writes, and judges the result. */
export async function drillKillMaster(
  operation: Operation,
  cluster: string,
  options: DrillOptions,
  view: DrillView,
): Promise<DrillReport> {
  const { cloud } = await openDeclared(operation, cluster)
  const controlPlane = await controlPlaneOf(operation, cluster)
  const { machines, volumes } = await cloud.observe(cluster)
  if (options.loseVolumes && machines.length > 0 && volumes.length === 0) throw noVolumes(cluster)
  const entry = await adminEntry(operation, cluster)
  const proxy = await cloud.proxy(cluster, { pastMasters: true })
  const kubeconfig = {
    content: renderKubeconfig(await pastVictim(entry, machines, controlPlane, options)),
    proxy,
  }
  const { names, identity } = await controlPlane.etcdAccess()
  // A way through a master would end with the victim.
  const etcdIdentity = { ...identity, proxy: await cloud.proxy(cluster) }
  const observer = await createObserver({ cloud, cluster, kubeconfig, etcds: names, etcdIdentity })
  const { force, application, ...kill } = options
  const context = { cloud, cluster, kubeconfig, observer, watch: view.watch, signal: operation.stop }
  const { returnsWithinMs, isSlow } = cloud.limits
  const patience = isSlow && {
    timing: { fullStrengthTimeoutMs: returnsWithinMs, observeEveryMs, ...(kubeconfig.proxy ? proxied : {}) },
    bounds: { ...killMasterBounds(kill), fullStrengthMs: returnsWithinMs },
  }
  // Two drills at once could cost the quorum, and so could a drill during a change.
  return withOperationLock({ ...operation, report: view.report }, cluster, () =>
    killMaster({ ...context, ...patience, application, force: force ?? false }, kill, view.report),
  )
}

/**
 * Where masters share no address, a client has that of one master. It must not be the victim's, or the drill would only
 * measure how long that machine is gone.
 */
async function pastVictim(
  entry: KubeconfigInput,
  machines: readonly Machine[],
  { etcdStatus }: EtcdClusters,
  { which }: KillMasterOptions,
): Promise<KubeconfigInput> {
  const { hostname } = new URL(entry.server)
  if (!machines.some(({ address }) => address === hostname)) return entry
  const members = await etcdStatus()
  const spared = members.find(({ state }) => state === (which === 'leader' ? 'follower' : 'leader'))
  const address = machines.find(({ id }) => id === spared?.machine)?.address
  return address ? { ...entry, server: entry.server.replace(hostname, address) } : entry
}

const noVolumes = (cluster: string) =>
  new HoldfastError('drill-refused', `The masters of ${cluster} keep etcd's data on their own disks`, {
    remedy: 'Run the drill without --lose-volumes.',
    exitCode: 2,
  })
