import { z } from 'zod'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { retry, untilClear } from '../../base/until.ts'
import { type ApiClient, type ApiTarget, apiClient } from './api-client.ts'
import { drillNamespacePrefix } from './load-generator.ts'

/** How to reach one master's own apiserver. On existing hosts, a master's address routes to a load balancer instead. */
export interface OwnApiserver {
  address: string
  port: number
  proxy?: string
}

interface ReadBackMaster extends OwnApiserver {
  name: string
}

export const clientOf = (target: ApiTarget, { address, port, proxy }: OwnApiserver): ApiClient =>
  apiClient({ ...target, host: address, port, ...(proxy ? { proxy } : {}) })

/** The objects in the namespace, as returned by one master's own apiserver. */
export interface MasterReadBack {
  master: string
  /** undefined if the master could not be read in time; `error` says why. */
  names?: ReadonlySet<string>
  error?: string
}

const pageSize = 500
const pageTimeoutMs = 5000
const metadataOnly = 'application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json'

const listSchema = z.object({
  metadata: z.object({ continue: z.string().optional() }),
  items: z.array(z.object({ metadata: z.object({ name: z.string() }) })).nullable(),
})

/**
 * Lists every ConfigMap of the namespace through each master directly, not through the endpoint. The endpoint's name
 * is expected in its certificate.
 *
 * @param timeoutMs for each master; a failed list is retried until then
 */
export async function readBack(
  target: ApiTarget,
  masters: readonly ReadBackMaster[],
  namespace: string,
  timeoutMs = 30_000,
): Promise<MasterReadBack[]> {
  const results: MasterReadBack[] = []
  // One at a time, because three full lists in parallel would slow each other down.
  for (const master of masters) {
    const { name, address, port } = master
    const client = clientOf(target, master)
    const result = await retry(() => listNames(client, namespace), { timeoutMs, everyMs: 500 }).then(
      (names) => ({ master: name, names }),
      (error: unknown) => ({ master: name, error: `${address}:${port}: ${messageOf(error)}` }),
    )
    results.push(result)
  }
  return results
}

async function listNames(client: ApiClient, namespace: string): Promise<Set<string>> {
  const names = new Set<string>()
  let next = ''
  do {
    const query = `limit=${pageSize}${next ? `&continue=${encodeURIComponent(next)}` : ''}`
    const path = `/api/v1/namespaces/${namespace}/configmaps?${query}`
    const answer = await client.call({ method: 'GET', path, accept: metadataOnly, timeoutMs: pageTimeoutMs })
    if (answer.status !== 200 || answer.cut) {
      throw new Error(answer.cut ?? `status ${answer.status}: ${answer.body.slice(0, 200)}`)
    }
    const page = listSchema.parse(JSON.parse(answer.body))
    for (const item of page.items ?? []) names.add(item.metadata.name)
    next = page.metadata.continue ?? ''
  } while (next)
  return names
}

/**
 * Deletes a drill's namespace. Succeeds if it is already gone.
 * @throws HoldfastError `drill-namespace-left` if the request did not succeed in time
 */
export async function deleteNamespace(
  target: ApiTarget,
  namespace: string,
  timeoutMs = 15_000,
): Promise<void> {
  if (!namespace.startsWith(drillNamespacePrefix)) throw new Error(`${namespace} does not belong to a drill`)
  const client = apiClient(target)
  const obstacle = async (): Promise<string | undefined> => {
    const { status } = await client.call({
      method: 'DELETE',
      path: `/api/v1/namespaces/${namespace}`,
      timeoutMs: pageTimeoutMs,
    })
    return [200, 202, 404, 409].includes(status) ? undefined : `status ${status}`
  }
  const reason = await untilClear(() => obstacle().catch(messageOf), { timeoutMs, everyMs: 500 })
  if (reason === undefined) return
  throw new HoldfastError(
    'drill-namespace-left',
    `The drill's namespace ${namespace} could not be deleted: ${reason}`,
    {
      remedy: `Delete it with \`kubectl delete namespace ${namespace}\`.`,
    },
  )
}
