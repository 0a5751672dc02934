import { HoldfastError, messageOf } from '../../../base/errors.ts'
import { rethrowTooNew } from '../../../base/format.ts'
import { within } from '../../../base/time-limit.ts'
import { type KubeApi, type KubeConnection, kubeApi } from '../../../kube/api/api.ts'
import { readinessPath } from '../../../kube/balancer/render.ts'
import { adminEntry, identityOf } from '../../../operations/access/admin-entry.ts'
import { withOperationLock } from '../../../operations/lock.ts'
import { type Operation, openCluster } from '../../../operations/operation.ts'
import { tryReadDeclared } from '../../../state/declared.ts'
import { keys } from '../../../state/store/keys.ts'
import { externalConnection } from '../external-access.ts'
import type { Endpoint, Traits } from '../membership.ts'
import type { ExternalMember, Fleet } from '../records.ts'
import { externalTraits, type FleetTraits, fleetTraits } from '../traits.ts'

export interface Reached extends Endpoint {
  api: KubeApi
  /** The operator's connection, without its credentials. */
  route: KubeConnection
}

/** An administrator's connections to the clusters of a fleet. Any of them may be down. */
export interface Session {
  operation: Operation
  traits: Traits
  reached: ReadonlyMap<string, Reached>
  /** Why each of the other clusters is unreachable. */
  silent: ReadonlyMap<string, string>
}

const answerTimeoutMs = 5_000
const requestTimeoutMs = 30_000

const clustersOf = (fleets: readonly Fleet[]): Set<string> =>
  new Set(fleets.flatMap(({ hub, members }) => [hub, ...members]))

const externalIn = (fleets: readonly Fleet[], name: string): ExternalMember | undefined =>
  fleets
    .find(({ hub, members }) => [hub, ...members].includes(name))
    ?.kubeconfigs?.find(({ member }) => member === name)

/** @param fleets versions of one fleet. For each cluster, the first version that lists it wins. */
export async function readTraits({ store }: Operation, fleets: readonly Fleet[]): Promise<Traits> {
  const found = [...clustersOf(fleets)].map(async (name): Promise<[string, FleetTraits][]> => {
    if (externalIn(fleets, name)) return [[name, externalTraits]]
    const declared = await tryReadDeclared(store, name)
    return declared ? [[name, fleetTraits(declared.declaration.cluster.spec)]] : []
  })
  return new Map((await Promise.all(found)).flat())
}

/** The operator may use a tunnel, or any reachable master. The hub needs a stable address. */
async function ownConnection(
  operation: Operation,
  name: string,
  traits: FleetTraits | undefined,
): Promise<[connection: KubeConnection, serverForHub: string]> {
  const cluster = await openCluster(operation, name)
  const entry = await adminEntry(cluster)
  const { server, proxy } = entry
  const connection = { server, proxy, ...identityOf(entry) }
  if (!traits || traits.declaredMasters.length === 0) return [connection, server]
  const address =
    traits.sharedAddress ??
    (await cluster.cloud.observe(name)).machines.find(({ role }) => role === 'master')?.address
  return [connection, `https://${address}:${new URL(server).port || 443}`]
}

/** @param fleets as for `readTraits` */
export async function withSession<T>(
  operation: Operation,
  fleets: readonly Fleet[],
  action: (session: Session) => Promise<T>,
): Promise<T> {
  const [reached, silent] = [new Map<string, Reached>(), new Map<string, string>()]
  const traits = await readTraits(operation, fleets)
  const opened: KubeApi[] = []
  const connect = async (name: string): Promise<[KubeConnection, string]> => {
    const foreign = externalIn(fleets, name)
    return foreign
      ? [await externalConnection(foreign), foreign.server]
      : ownConnection(operation, name, traits.get(name))
  }
  const reach = async (name: string): Promise<void> => {
    const [connection, server] = await within(requestTimeoutMs, connect(name))
    const api = kubeApi({ ...connection, timeoutMs: requestTimeoutMs })
    opened.push(api)
    await api.rawGet(readinessPath, { timeoutMs: answerTimeoutMs })
    const { cert: _1, key: _2, certFile: _3, keyFile: _4, token: _5, ...route } = connection
    reached.set(name, { api, route, server, serverName: connection.serverName, caPem: connection.ca ?? '' })
  }
  try {
    await Promise.all(
      [...clustersOf(fleets)].map((name) =>
        reach(name).catch(
          (error: unknown) => rethrowTooNew(error) ?? silent.set(name, messageOf(error).split('\n')[0] ?? ''),
        ),
      ),
    )
    return await action({ operation, traits, reached, silent })
  } finally {
    for (const api of opened) api.close()
  }
}

/** @throws HoldfastError `cluster-not-ready` */
export function reach({ reached, silent }: Session, cluster: string): Reached {
  const found = reached.get(cluster)
  if (found) return found
  throw new HoldfastError('cluster-not-ready', `${cluster} is unreachable: ${silent.get(cluster)}`, {
    remedy: `Check \`holdfast validate cluster ${cluster}\`, and rerun the command.`,
  })
}

export const withFleetLock = <T>(operation: Operation, fleet: string, action: () => Promise<T>): Promise<T> =>
  withOperationLock(operation, keys.fleet(fleet), action)
