import { extname, join } from 'node:path'
import type { MachineAssets } from '../assets/machine-assets.ts'
import { HoldfastError } from '../base/errors.ts'
import type { Report } from '../base/events.ts'
import type { Home } from '../base/system/home.ts'
import type { Cloud } from '../clouds/cloud.ts'
import type { LocalCloud, LocalCloudOptions } from '../clouds/local/cloud.ts'
import type { HostsCloud } from '../control-plane/kubeadm/provider.ts'
import type { ClusterSpec } from '../spec/types.ts'
import { type Declared, declaredClusters, readDeclared, tryReadDeclared } from '../state/declared.ts'
import type { StateStore } from '../state/store/store.ts'

/** What every operation needs. */
export interface Operation {
  readonly home: Home
  readonly store: StateStore
  readonly report: Report
  /** Set when the user wants to stop after the current step. */
  readonly stop: AbortSignal
  readonly kubeconfig: Kubeconfig
  /** Trust SSH hosts that are connected to for the first time. */
  readonly acceptNewHostKeys: boolean
  cloud(kind: ClusterSpec['spec']['cloud']): Promise<Cloud>
  localCloud(): Promise<LocalCloud>
  hostsCloud(): Promise<HostsCloud>
  /** One that shares no connections or remembered answers with this one. */
  another(changes: Partial<Pick<Operation, 'store' | 'report' | 'stop'>>): Operation
  /** The agent's bundle. Created once. */
  agent(): Promise<{ path: string; sha256: string }>
  /**
   * The assets of local machines. Missing host packages are installed first, and missing assets are downloaded or built,
   * once. See `AssetOptions.canPull`.
   */
  assets(kubernetesVersion: string, machines?: { canPull: boolean }): Promise<MachineAssets>
}

/** The user's kubeconfig files, and their owner under sudo. */
export interface Kubeconfig {
  files: readonly string[]
  /** The user's environment, where kubectl looks for a proxy. */
  env?: NodeJS.ProcessEnv
  owner?: { uid: number; gid: number }
}

export interface OperationOptions {
  home: Home
  store: StateStore
  report: Report
  stop: AbortSignal
  kubeconfig: Kubeconfig
  acceptNewHostKeys?: boolean
  probes?: Probes
}

/** Facts about this machine that tests can replace. */
export type Probes = NonNullable<LocalCloudOptions['probes']> & {
  agent?: () => Promise<{ path: string; sha256: string }>
}

/** In the npm package all sources are compiled. */
const entryPoint = (name: string): string =>
  join(import.meta.dirname, '..', `${name}${extname(import.meta.filename)}`)
const agentEntry = entryPoint('clouds/local/agent-main')
const hostsAgentEntry = entryPoint('control-plane/kubeadm/agent/main')
const awsAgentEntry = entryPoint('clouds/aws/agent/main')

/** Large modules are only loaded when they are needed. */
export function openOperation(options: OperationOptions): Operation {
  const { home, store, report, acceptNewHostKeys = false, probes = {} } = options
  const once = <T>(make: () => Promise<T>): (() => Promise<T>) => {
    let made: Promise<T> | undefined
    return () => {
      made ??= make()
      return made
    }
  }
  const agent = once(async () => {
    if (probes.agent) return probes.agent()
    const { bundleAgent } = await import('../assets/agent-bundle.ts')
    return bundleAgent(agentEntry, home.cache).catch((error: unknown) => {
      // A Ctrl-C in the terminal also reaches esbuild.
      throw options.stop.aborted ? interrupted('Run the same command again to continue.') : error
    })
  })
  const assetsOf = new Map<string, { canPull: boolean; resolved: Promise<MachineAssets> }>()
  const resolve = async (kubernetesVersion: string, canPull: boolean): Promise<MachineAssets> => {
    const [{ resolveAssets }, { missingAssets }, { installMissing, packagesFor }] = await Promise.all([
      import('../assets/resolve.ts'),
      import('../assets/list.ts'),
      import('../assets/host-packages.ts'),
    ])
    const { names } = await missingAssets({ kubernetesVersion, cache: home.cache })
    const wanted = packagesFor({ makesAssets: names.includes('machine-root') })
    await installMissing({ report, stop: options.stop, wanted })
    const [resolved, bundle] = await Promise.all([
      resolveAssets({ kubernetesVersion, canPull, cache: home.cache, report, stop: options.stop }),
      agent(),
    ])
    const { machineRoot, binDir, cniDir, containerdTemplate, imagesDir, nodeBinary } = resolved
    const folders = { machineRoot, binDir, cniDir, containerdTemplate, imagesDir, nodeBinary }
    return { ...folders, agentBundle: bundle.path, agentSha256: bundle.sha256 }
  }
  const assets = (version: string, { canPull } = { canPull: true }): Promise<MachineAssets> => {
    const known = assetsOf.get(version)
    // Assets for machines that cannot pull also serve those that can.
    if (known && (canPull || !known.canPull)) return known.resolved
    const resolved = resolve(version, canPull)
    assetsOf.set(version, { canPull, resolved })
    return resolved
  }
  const localCloud = once(async (): Promise<LocalCloud> => {
    const { openLocalCloud } = await import('../clouds/local/cloud.ts')
    const cloud = openLocalCloud({ home, storeUrl: store.location, assets, agent, probes })
    return {
      ...cloud,
      async endpointTargets(cluster: string) {
        const { localEndpointTargets } = await import('../clouds/local/endpoint-targets.ts')
        return localEndpointTargets(home, cluster)
      },
    }
  })
  const software = once(async () => {
    const { remoteSoftware } = await import('../clouds/software.ts')
    return remoteSoftware({ cache: home.cache, report, stop: options.stop })
  })
  const awsCloud = once(async (): Promise<Cloud> => {
    const [{ openAwsCloud }, { operatorAws }, { bundleAgent }, { machineNode }] = await Promise.all([
      import('../clouds/aws/cloud.ts'),
      import('../base/aws/operator.ts'),
      import('../assets/agent-bundle.ts'),
      import('../assets/versions.ts'),
    ])
    const { node, programs } = await software()
    const { ensureClusterPki, verifyingKeys } = await import('../state/pki/cluster-pki.ts')
    const cloud = openAwsCloud({
      serviceAccountKeys: verifyingKeys(store),
      ...operatorAws(),
      home,
      storeUrl: store.location,
      stop: options.stop,
      declared: async (cluster) => (await tryReadDeclared(store, cluster))?.declaration,
      programs: {
        agent: once(() => probes.agent?.() ?? bundleAgent(awsAgentEntry, home.cache)),
        node: (arch) => ({ sha256: machineNode.sha256[arch], path: async () => (await node(arch)).path() }),
        archive: (version, arch) => programs(arch, version),
      },
    })
    return {
      ...cloud,
      async carryOut(cluster, step, ...rest) {
        // Masters may create the authorities, but not overwrite what a deleted cluster with the same name left in S3.
        if (step.action === 'apply-stack') await ensureClusterPki(store, cluster)
        return cloud.carryOut(cluster, step, ...rest)
      },
    }
  })
  const hostsCloud = once(async (): Promise<HostsCloud> => {
    const [{ openHostsCloud }, { bundleAgent }] = await Promise.all([
      import('../control-plane/kubeadm/provider.ts'),
      import('../assets/agent-bundle.ts'),
    ])
    return openHostsCloud({
      home,
      store,
      report,
      acceptNewHostKeys,
      declared: async (cluster) => (await tryReadDeclared(store, cluster))?.declaration,
      clusters: () => declaredClusters(store),
      software: await software(),
      agent: once(() => bundleAgent(hostsAgentEntry, home.cache)),
    })
  })
  const clouds = { local: localCloud, aws: awsCloud, hosts: hostsCloud }
  return {
    home,
    store,
    report,
    stop: options.stop,
    kubeconfig: options.kubeconfig,
    acceptNewHostKeys,
    cloud: (kind) => clouds[kind](),
    localCloud,
    hostsCloud,
    another: (changes) => openOperation({ ...options, ...changes }),
    agent,
    assets,
  }
}

/** A declaration and its cloud. @throws HoldfastError `cluster-not-found`. */
export async function openDeclared(
  operation: Operation,
  cluster: string,
): Promise<Declared & { cloud: Cloud }> {
  const declared = await readDeclared(operation.store, cluster)
  return { ...declared, cloud: await operation.cloud(declared.declaration.cluster.spec.cloud) }
}

/** Stops between two steps if the user asked for it. */
export function throwIfStopped(operation: Operation, cluster: string): void {
  if (!operation.stop.aborted) return
  throw interrupted(
    `Run the same command again to continue, or delete the cluster with \`holdfast delete cluster ${cluster} --yes\`.`,
  )
}

export const interrupted = (remedy: string): HoldfastError =>
  new HoldfastError('interrupted', 'Stopped. Everything created so far is kept.', {
    remedy,
    exitCode: 130,
  })

/** Where to find logs if something does not start. */
export const logsHint = ({ home }: Operation, cluster: string): string =>
  `Logs: \`holdfast get machines ${cluster}\`, then \`holdfast logs MACHINE\` (agent) or \`--component kubelet\`; the local cloud's own in ${home.dir}/local/cloud.log.`
