import type { Cloud } from '../clouds/cloud.ts'
import type { OwnEtcd } from '../clouds/own-etcd.ts'
import { HoldfastError } from '../common/errors.ts'
import type { Report } from '../common/events.ts'
import {
  createObserver,
  type DrillMoment,
  type DrillReport,
  type KillMasterOptions,
  killMaster,
  killMasterBounds,
} from '../drills/index.ts'
import { type KubeconfigInput, renderKubeconfig } from '../pki/kubeconfig.ts'
import { ETCD_NAMES } from '../spec/types.ts'
import { adminEntry } from './admin-entry.ts'
import { operatorCredentials } from './credentials.ts'
import { withOperationLock } from './lock.ts'
import { type Operation, openDeclared } from './operation.ts'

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
  const own = await cloud.ownEtcd?.(cluster)
  if (own && options.loseVolumes) throw noVolumes(cluster)
  const entry = await adminEntry(operation, cluster)
  const kubeconfig = {
    content: renderKubeconfig(own ? await pastVictim(entry, { cloud, own, cluster }, options) : entry),
    proxy: await cloud.proxy?.(cluster, { pastMasters: true }),
  }
  const observer = await createObserver({
    cloud,
    cluster,
    kubeconfig,
    etcds: own ? ['main'] : ETCD_NAMES,
    etcdIdentity: own ? await own.identity() : await etcdIdentity(operation, cluster),
  })
  const { force, application, ...kill } = options
  const context = { cloud, cluster, kubeconfig, observer, watch: view.watch, signal: operation.stop }
  const { returnsWithinMs } = cloud
  const patience = returnsWithinMs && {
    timing: { fullStrengthTimeoutMs: returnsWithinMs, observeEveryMs, ...(kubeconfig.proxy ? proxied : {}) },
    bounds: { ...killMasterBounds(kill), fullStrengthMs: returnsWithinMs },
  }
  // Two drills at once could cost the quorum, and so could a drill during a change.
  return withOperationLock({ ...operation, report: view.report }, cluster, () =>
    killMaster({ ...context, ...patience, application, force: force ?? false }, kill, view.report),
  )
}

async function etcdIdentity(operation: Operation, cluster: string) {
  const { etcd, etcdCaPem, proxy } = await operatorCredentials(operation, cluster)
  return { ca: etcdCaPem, cert: etcd.certPem, key: etcd.keyPem, proxy }
}

/**
 * Where masters share no address, a client has that of one master. It must not be the victim's, or the drill would only
 * measure how long that machine is gone.
 */
async function pastVictim(
  entry: KubeconfigInput,
  { cloud, own, cluster }: { cloud: Cloud; own: OwnEtcd; cluster: string },
  { which }: KillMasterOptions,
): Promise<KubeconfigInput> {
  const [{ machines }, members] = await Promise.all([cloud.observe(cluster), own.status()])
  const { hostname } = new URL(entry.server)
  if (!machines.some(({ address }) => address === hostname)) return entry
  const spared = members.find(({ state }) => state === (which === 'leader' ? 'follower' : 'leader'))
  const address = machines.find(({ id }) => id === spared?.machine)?.address
  return address ? { ...entry, server: entry.server.replace(hostname, address) } : entry
}

const noVolumes = (cluster: string) =>
  new HoldfastError('drill-refused', `The masters of ${cluster} keep etcd's data on their own disks`, {
    remedy: 'Run the drill without --lose-volumes.',
    exitCode: 2,
  })
