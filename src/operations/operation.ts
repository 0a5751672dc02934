import { extname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { interrupted } from '../base/errors.ts'
import { once } from '../base/once.ts'
import type { Cloud, OpenCloud, OperatorContext } from '../clouds/cloud.ts'
import { type CloudName, clouds } from '../clouds/registry.ts'
import type {
  ControlPlane,
  ControlPlaneProvider,
  SpecRevisions,
  SpecSync,
} from '../control-plane/control-plane.ts'
import type { KubeadmProvider } from '../control-plane/kubeadm/provider.ts'
import type { KubeApi } from '../kube/api/api.ts'
import type { ClusterSpec, Declaration } from '../spec/types.ts'
import { type Declared, readDeclared } from '../state/declared.ts'

/** What every operation needs. Clouds and control planes are loaded lazily. */
export interface Operation extends OperatorContext {
  readonly kubeconfig: Kubeconfig
  readonly restoreHooks: RestoreHooks
  readonly comparison?: ComparisonOptions | undefined
  cloud(name: CloudName): Promise<Cloud>
  /** The kind of control plane that this cloud's clusters have. */
  controlPlaneProvider(name: CloudName): Promise<ControlPlaneProvider>
  /** The provider of existing hosts, for the `host` commands. */
  hostsProvider(): Promise<KubeadmProvider>
  /** Returns a copy with its own connections and caches. */
  fork(changes: Partial<Pick<Operation, 'store' | 'report' | 'stop' | 'deletesData'>>): Operation
}

/** What the user says about comparing applications before and after a change. */
export interface ComparisonOptions {
  /** Workloads that may break, as `NAMESPACE/KIND/NAME`. */
  acceptedOutages?: readonly string[] | undefined
  /** Forgets the baseline of an unfinished change. */
  resetsBaseline?: boolean | undefined
  /** How long a regression may last. */
  timeoutMs?: number | undefined
}

/** Names are in lower case, and kubectl accepts a kind in any case. @param workload `NAMESPACE/KIND/NAME` */
export const acceptsOutageOf = ({ comparison }: Pick<Operation, 'comparison'>, workload: string): boolean =>
  comparison?.acceptedOutages?.some((given) => given.toLowerCase() === workload.toLowerCase()) ?? false

/** Lets features keep a cluster from acting on stale data after a restore. */
export interface RestoreHooks {
  /** @param mayAnswer whether the cluster's API may still be running */
  beforeOlderData(operation: Operation, cluster: Cluster, mayAnswer: boolean): Promise<void>
  /** Called as soon as the API serves the older data. */
  afterOlderData(operation: Operation, cluster: Cluster, api: KubeApi): Promise<void>
}

/** A declared cluster, with its cloud and its control plane. */
export interface Cluster extends Declared {
  readonly name: string
  readonly cloud: Cloud
  readonly provider: ControlPlaneProvider
  controlPlane(): Promise<ControlPlane>
}

/** The user's kubeconfig files, and their owner under sudo. */
export interface Kubeconfig {
  files: readonly string[]
  /** The user's environment, where kubectl looks for a proxy. */
  env?: NodeJS.ProcessEnv
  owner?: { uid: number; gid: number }
}

type OperationOptions = Omit<Operation, 'cloud' | 'controlPlaneProvider' | 'hostsProvider' | 'fork'>

export function openOperation(options: OperationOptions): Operation {
  const cloud = once(async (name: CloudName): Promise<Cloud> => {
    const { openCloud }: { openCloud: OpenCloud } = await import(
      `../clouds/${name}/cloud${extname(import.meta.filename)}`
    )
    return openCloud(options)
  })
  const providers = {
    seats: once(async (name: CloudName) =>
      (await import('../control-plane/seats/provider.ts')).seatsProvider(options, await cloud(name)),
    ),
    kubeadm: once(async (name: CloudName) =>
      (await import('../control-plane/kubeadm/provider.ts')).kubeadmProvider(options, await cloud(name)),
    ),
  }
  return {
    ...options,
    cloud,
    controlPlaneProvider: (name) => providers[clouds[name].controlPlane](name),
    hostsProvider: () => providers.kubeadm('hosts'),
    fork: (changes) => openOperation({ ...options, ...changes }),
  }
}

/**
 * If the cluster stores its own spec, this workstation's copy is brought up to date first.
 * @throws HoldfastError `cluster-not-found`
 */
export async function openCluster(
  operation: Operation,
  name: string,
  sync: SpecSync = 'best-effort',
): Promise<Cluster> {
  const open = async (): Promise<Cluster> => clusterOf(operation, await readDeclared(operation.store, name))
  const cached = await open()
  return cached.provider.revisions?.sync(name, sync).then(open) ?? cached
}

/** Undefined unless the cluster stores its own spec. Loads no other cloud. */
export const revisionsOf = async (
  operation: Operation,
  { spec }: ClusterSpec,
): Promise<SpecRevisions | undefined> => spec.hosts && (await operation.hostsProvider()).revisions

/** Like `openCluster`, for a caller that needs only the spec. */
export async function currentSpec(operation: Operation, name: string): Promise<Declaration> {
  const { declaration } = await readDeclared(operation.store, name)
  return declaration.cluster.spec.hosts ? (await openCluster(operation, name)).declaration : declaration
}

/** Like `openCluster`, for a caller that has read the spec. */
export async function clusterOf(operation: Operation, declared: Declared): Promise<Cluster> {
  const { metadata, spec } = declared.declaration.cluster
  const provider = await operation.controlPlaneProvider(spec.cloud)
  return {
    ...declared,
    name: metadata.name,
    cloud: await operation.cloud(spec.cloud),
    provider,
    controlPlane: once(() => provider.open(declared.declaration)),
  }
}

/** Stops between two steps if the user asked for it. */
export function throwIfStopped({ stop }: Pick<Operation, 'stop'>): void {
  if (stop.aborted) throw interrupted('Rerun the command to resume.')
}

/** @throws HoldfastError `interrupted` as soon as the user asks to stop. */
export const pause = (operation: Pick<Operation, 'stop'>, ms: number): Promise<void> =>
  sleep(ms, undefined, { signal: operation.stop }).catch(() => throwIfStopped(operation))

/** Where to find logs if something does not start. */
export const logsHint = ({ home }: Operation, cluster: string): string =>
  `Logs: \`holdfast get machines ${cluster}\`, then \`holdfast logs MACHINE\` (agent) or \`--component kubelet\`; the local cloud's own log is ${home.dir}/local/cloud.log.`
