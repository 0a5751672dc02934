import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { error, HoldfastError, hasCode, type Problem } from '../../base/errors.ts'
import type { Host } from '../../base/exec/host.ts'
import type { Home } from '../../base/system/home.ts'
import type { EndpointTarget, Inventory } from '../../core/inventory.ts'
import { overlaps } from '../../spec/cidr.ts'
import type { Declaration } from '../../spec/types.ts'
import type { HostRoute } from '../../spec/validate-ranges.ts'
import { keys } from '../../state/store/keys.ts'
import { localHomeFormat } from '../../state/store/marks.ts'
import type { StateStore } from '../../state/store/store.ts'
import type {
  ClusterFiles,
  ClusterNetwork,
  InstanceGroups,
  Machines,
  OnThisHost,
  OpenCloud,
  Probes,
} from '../cloud.ts'
import { agentBundle } from '../software.ts'
import type { DaemonStatus, PowerRequest, StepRequest } from './api/operator.ts'
import { localAssets } from './assets.ts'
import { daemonClient } from './client.ts'
import type { PowerOptions } from './daemon/power.ts'
import type { HostProbes } from './preflight/preflight.ts'
import { clusterNames, localPaths, readCluster, readClusterRecord } from './records/records.ts'
import type { LocalMachine } from './types.ts'

interface LocalCloudOptions {
  home: Home
  /** Machines reach the state store through the local cloud, which therefore needs its location. */
  storeUrl: string
  /** The assets of a Kubernetes version. Called for each group that is set. */
  assets: OnThisHost['assets']
  agent: () => Promise<{ sha256: string }>
  probes?: Probes
}

declare module '../cloud.ts' {
  interface Probes extends HostProbes {}
}

/** The contract, and what tests and drills need in addition. */
export interface LocalCloud
  extends Machines,
    InstanceGroups,
    OnThisHost,
    Omit<ClusterNetwork, 'proxy'>,
    Pick<ClusterFiles, 'imagesFolder' | 'claimsFolder'> {
  power(machineId: string, action: 'kill' | 'reboot', options?: PowerOptions): Promise<void>
  /** Undoes `withholdVolumes`. */
  releaseVolumes(machineId: string): Promise<void>
  /** The record of a machine, including its process on this host. */
  machine(machineId: string): Promise<LocalMachine>
  /** The local cloud's process; undefined if it is not running. Starts nothing. */
  status(): Promise<DaemonStatus | undefined>
  /** Stops that process. Machines and the load balancer keep running. */
  stopProcess(): Promise<void>
}

export const openCloud: OpenCloud = (context) => {
  const { home, store, probes } = context
  const agent = agentBundle(context, 'clouds/local/agent-main')
  return {
    ...openLocalCloud({ home, storeUrl: store.location, assets: localAssets(context, agent), agent, probes }),
    // Query the load balancer directly, which works even while the daemon is down.
    endpointTargets: async (cluster) =>
      (await import('./network/balancer.ts')).localEndpointTargets(home, cluster),
  }
}

/** The operator's side of the local cloud. Its process is started when something needs it. */
export function openLocalCloud({
  home,
  storeUrl,
  assets,
  agent,
  probes = {},
}: LocalCloudOptions): LocalCloud {
  const client = daemonClient(home)
  const at = (kind: 'clusters' | 'machines', name: string, verb = '') =>
    `/${kind}/${encodeURIComponent(name)}${verb ? `/${verb}` : ''}`
  const machine = (id: string) => client.ask<LocalMachine>('GET', at('machines', id))
  const observe = async (cluster: string): Promise<Inventory> => {
    await refuseOthers(home, cluster, storeUrl)
    // If there is nothing to observe, no process is started.
    if (!existsSync(localPaths(home).cluster(cluster))) return { groups: [], machines: [], volumes: [] }
    return await client.ask<Inventory>('GET', at('clusters', cluster))
  }
  async function host(machineId: string): Promise<Host> {
    const [{ nspawnHost }, { initPid }] = await Promise.all([
      import('../../base/exec/nspawn.ts'),
      import('./machine/machine.ts'),
    ])
    await machine(machineId)
    return nspawnHost(machineId, async () => await initPid(await machine(machineId)))
  }
  return {
    limits: { transfersAtOnce: Number.POSITIVE_INFINITY, returnsWithinMs: 60_000, isSlow: false },
    faults: { needsConsent: false, hasVolumes: true, storeFolder: '/opt/holdfast/cloud' },
    plan: async (_, steps) => steps,
    planDeletion: async (_, steps) => steps,
    agentSha256: async () => (await agent()).sha256,
    backups: async () => (await import('../../state/backups/folder.ts')).backupFolder(home),
    imagesFolder: (cluster) => join(localPaths(home).cluster(cluster), 'images'),
    claimsFolder: localPaths(home).claims,
    async check(declaration) {
      const { metadata, spec } = declaration.cluster
      const { name } = metadata
      await refuseOthers(home, name, storeUrl)
      const [{ preflight }, { wantedBy }, { hostRoutes }, records, inventory] = await Promise.all([
        import('./preflight/preflight.ts'),
        import('./preflight/rules.ts'),
        import('./network/routes.ts'),
        readCluster(home, name),
        // Whatever keeps the local cloud from starting may be among the problems.
        observe(name).catch(() => ({ groups: [], machines: [], volumes: [] })),
      ])
      const wanted = wantedBy(declaration, inventory)
      const problems = await preflight(home, spec.kubernetesVersion, wanted, probes)
      // Without the tools, the routes are unknown. Those problems come first anyway.
      const refused = problems.some(({ severity }) => severity === 'error')
      const routes = refused ? [] : await (probes.hostRoutes ?? hostRoutes)()
      return [...problems, ...rangeProblems(declaration, routes, records?.cluster.network?.device)]
    },
    observe,
    assets,
    async clusters() {
      return (await clusterNames(home)).length === 0 ? [] : await client.ask<string[]>('GET', '/clusters')
    },
    async apply(cluster, step) {
      const deletes = step.action.startsWith('delete-')
      if (deletes && !existsSync(localPaths(home).cluster(cluster))) return
      if (step.action === 'create-network') await recordHome(home, cluster, storeUrl)
      const used = step.action === 'set-group' ? await assets(step.userData.kubernetesVersion) : undefined
      const body: StepRequest = { step, context: { storeUrl, assets: used } }
      try {
        await client.ask('POST', at('clusters', cluster, 'steps'), body)
        if (step.action === 'create-network') await shareOutside(home, cluster)
      } finally {
        // If the network could not be created or was the last one, there is nothing left to manage.
        const mayBeLast = deletes || step.action === 'create-network'
        if (mayBeLast && (await clusterNames(home)).length === 0) await client.stop({ ifEmpty: true })
      }
    },
    async refreshNetwork(cluster) {
      if (!existsSync(localPaths(home).cluster(cluster))) return
      await recordHome(home, cluster, storeUrl)
      await shareOutside(home, cluster)
      await client.ask('POST', at('clusters', cluster, 'refresh-network'), { storeUrl })
    },
    host,
    async terminal(machineId, command) {
      const [{ enterMachine, machinePath }, { initPid }] = await Promise.all([
        import('../../base/exec/nspawn.ts'),
        import('./machine/machine.ts'),
      ])
      const pid = await initPid(await machine(machineId))
      if (pid === undefined) {
        throw new HoldfastError('machine-not-running', `Machine ${machineId} is not running`, {
          remedy: 'Its group replaces it. Check `holdfast get machines`.',
        })
      }
      const environment = [
        `PATH=${machinePath}`,
        'HOME=/root',
        'LANG=C.UTF-8',
        // As in a login shell there, so that kubectl finds the administrator's kubeconfig on a master.
        'KUBECONFIG=/etc/kubernetes/admin.conf',
        `TERM=${process.env['TERM'] ?? 'dumb'}`,
      ]
      const [program = 'nsenter', ...words] = enterMachine(pid)
      // nsenter does not forward signals, so have the kernel send SIGHUP when it exits.
      const ending = ['setpriv', '--pdeathsig', 'HUP']
      return [program, ...words, 'env', '-i', ...environment, ...ending, ...command]
    },
    async power(machineId, action, options) {
      const body: PowerRequest = { action, options: { request: randomUUID(), ...options } }
      // Check that it exists first. If the response to a kill is lost, the retry may find the machine gone.
      await machine(machineId)
      try {
        await client.ask('POST', at('machines', machineId, 'power'), body)
      } catch (error) {
        const killed = action === 'kill' && hasCode(error, 'machine-missing')
        if (!killed) throw error
      }
    },
    async endpointTargets(cluster) {
      if (!existsSync(localPaths(home).cluster(cluster))) return []
      return await client.ask<EndpointTarget[]>('GET', at('clusters', cluster, 'endpoint-targets'))
    },
    async releaseVolumes(machineId) {
      await client.ask('POST', at('machines', machineId, 'release-volumes'), {})
    },
    machine,
    status: client.status,
    stopProcess: () => client.stop(),
  }
}

/** Lets machines with egress use this command's proxy and CAs. */
async function shareOutside(home: Home, cluster: string): Promise<void> {
  const record = await readClusterRecord(home, cluster).catch(() => undefined)
  if (record?.network?.egress !== 'nat') return
  const { recordOutside } = await import('./outside.ts')
  await recordOutside(home, process.env)
}

/** @throws HoldfastError `other-home`, `other-store` if the machines belong to another HOLDFAST_HOME or store. */
async function refuseOthers(home: Home, cluster: string, storeUrl: string): Promise<void> {
  const { openStore } = await import('../../state/store/open.ts')
  const recorded = await readClusterRecord(home, cluster).catch(() => undefined)
  if (recorded?.storeUrl === storeUrl) return
  await refuseOtherHome(home, cluster, await openStore(storeUrl))
  if (recorded?.storeUrl) await refuseOtherStore(cluster, recorded.storeUrl, storeUrl)
}

/**
 * Clusters with the same name in two stores are different clusters, and this host can only have one of them. If the
 * other store no longer declares it (because it was moved or deleted), the machines belong to this one.
 */
async function refuseOtherStore(cluster: string, other: string, storeUrl: string): Promise<void> {
  const { openStore } = await import('../../state/store/open.ts')
  const store = await openStore(other)
  if (!(await store.get(keys.clusterSpec(cluster)))) return
  throw new HoldfastError(
    'other-store',
    `The machines of ${cluster} on this host belong to the cluster of that name in ${other}, not in ${storeUrl}`,
    {
      remedy: `Use that store with \`--state ${other}\`. To remove only the cluster spec from this store: \`holdfast delete cluster ${cluster} --yes --state ${storeUrl}\`.`,
    },
  )
}

/** Records in the state store which HOLDFAST_HOME holds the cluster's machines. */
async function recordHome(home: Home, cluster: string, storeUrl: string): Promise<void> {
  const { openStore } = await import('../../state/store/open.ts')
  const store = await openStore(storeUrl)
  const key = keys.localHome(cluster)
  const recorded = localHomeFormat.tryParse((await store.get(key))?.value ?? '', key)
  if (recorded?.home !== home.dir) await store.put(key, `${localHomeFormat.write({ home: home.dir })}\n`)
}

/**
 * Each HOLDFAST_HOME tracks only its own machines, so those of another would appear to have failed. The other directory
 * is ignored if it was removed or no longer has a record of the cluster.
 */
async function refuseOtherHome(home: Home, cluster: string, store: StateStore): Promise<void> {
  const stored = await store.get(keys.localHome(cluster))
  if (!stored) return
  const { home: other } = localHomeFormat.parse(stored.value, keys.localHome(cluster))
  if (other === home.dir || !existsSync(localPaths({ dir: other }).clusterRecord(cluster))) return
  throw new HoldfastError(
    'other-home',
    `The machines of ${cluster} in ${store.location} belong to HOLDFAST_HOME ${other}, not ${home.dir}`,
    { remedy: `Set HOLDFAST_HOME=${other}.` },
  )
}

/**
 * Finds CIDRs in the spec that overlap a route on this host. Pure.
 * @param own the cluster's own bridge, whose route is ignored.
 */
export function rangeProblems(
  { cluster }: Declaration,
  routes: readonly HostRoute[],
  own?: string,
): Problem[] {
  const { podCidr, serviceCidr, machineCidr } = cluster.spec.networking
  const ranges = Object.entries({ podCidr, serviceCidr, machineCidr })
  return ranges.flatMap(([name, cidr]): Problem[] => {
    const route = cidr && routes.find((other) => other.device !== own && overlaps(other.cidr, cidr))
    if (!route) return []
    return [
      error(
        `spec.networking.${name}`,
        `${cidr} overlaps the host's route ${route.cidr} (${route.device})`,
        'Choose another CIDR.',
      ),
    ]
  })
}
