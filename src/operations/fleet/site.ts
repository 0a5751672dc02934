import { readinessPath } from '../../balancer/render.ts'
import { HoldfastError, messageOf } from '../../common/errors.ts'
import { rethrowTooNew } from '../../common/format.ts'
import { within } from '../../common/time-limit.ts'
import { type KubeApi, kubeApi } from '../../controlplane/api.ts'
import { keys } from '../../store/keys.ts'
import { adminEntry, identityOf } from '../access/admin-entry.ts'
import { withOperationLock } from '../base/lock.ts'
import type { Operation } from '../operation.ts'

export interface Reached {
  api: KubeApi
  server: string
  caPem: string
}

/** The clusters of a fleet as their administrator. Any of them may be down. */
export interface Site {
  operation: Operation
  reached: ReadonlyMap<string, Reached>
  /** Why each of the others does not answer. */
  silent: ReadonlyMap<string, string>
}

const answerTimeoutMs = 5_000
const requestTimeoutMs = 30_000

export async function withSite<T>(
  operation: Operation,
  clusters: readonly string[],
  action: (site: Site) => Promise<T>,
): Promise<T> {
  const [reached, silent] = [new Map<string, Reached>(), new Map<string, string>()]
  const opened: KubeApi[] = []
  const reach = async (name: string): Promise<void> => {
    const entry = await within(requestTimeoutMs, adminEntry(operation, name))
    const { server, proxy, caPem } = entry
    const api = kubeApi({ server, proxy, ...identityOf(entry), timeoutMs: requestTimeoutMs })
    opened.push(api)
    await api.rawGet(readinessPath, { timeoutMs: answerTimeoutMs })
    reached.set(name, { api, server, caPem })
  }
  try {
    await Promise.all(
      [...new Set(clusters)].map((name) =>
        reach(name).catch(
          (error: unknown) => rethrowTooNew(error) ?? silent.set(name, messageOf(error).split('\n')[0] ?? ''),
        ),
      ),
    )
    return await action({ operation, reached, silent })
  } finally {
    for (const api of opened) api.close()
  }
}

/** @throws HoldfastError `cluster-not-ready` */
export function reach({ reached, silent }: Site, cluster: string): Reached {
  const found = reached.get(cluster)
  if (found) return found
  throw new HoldfastError('cluster-not-ready', `${cluster} does not answer: ${silent.get(cluster)}`, {
    remedy: `Check \`holdfast validate cluster ${cluster}\`, and run the command again.`,
    exitCode: 3,
  })
}

export const withFleetLock = <T>(operation: Operation, fleet: string, action: () => Promise<T>): Promise<T> =>
  withOperationLock(operation, keys.fleet(fleet), action)

/** Stops between two steps if the user asked for it. */
export function throwIfInterrupted({ stop }: Operation): void {
  if (!stop.aborted) return
  throw new HoldfastError('interrupted', 'Stopped. Everything done so far is kept.', {
    remedy: 'Run the same command again to continue.',
    exitCode: 130,
  })
}
