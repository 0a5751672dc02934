import { nodeLeasesPath } from '../../base/constants.ts'
import { messageOf } from '../../base/errors.ts'
import { isNodeDown, type MachineObservation } from '../../core/repair/health.ts'
import { isWebhookUnreachable } from '../../kube/api/admission.ts'
import { isKubeReason, type KubeApi } from '../../kube/api/api.ts'
import { keys } from '../../state/store/keys.ts'
import type { Term } from '../duties/duty.ts'
import { groupLabel } from '../node/node-watch.ts'

const kubeletTimeoutMs = 3_000
const kubeletsAtOnce = 50

/** Finds external causes that keep these machines from becoming ready nodes. `Circumstances` explains both fields. */
export async function findObstacles(
  { context: { store, identity }, api }: Pick<Term, 'context' | 'api'>,
  broken: readonly MachineObservation[],
): Promise<{ obstacles: Map<string, string>; silent: Set<string> }> {
  const obstacles = new Map<string, string>()
  const suspects: string[] = []
  // One question for all machines of a group in the same state: a webhook that is down takes seconds to fail.
  const refusals = new Map<string, string | undefined>()
  for (const machine of broken.filter(isNodeDown)) {
    const { id, group, role, node, lacksPodRange } = machine
    const kind = `${group} ${node} ${lacksPodRange}`
    if (!refusals.has(kind)) refusals.set(kind, await whyRefused(await api(), machine))
    const refusal = refusals.get(kind)
    if (refusal) {
      obstacles.set(id, `the API refuses what its node needs (${refusal.slice(0, 300)})`)
      if (node === 'not-ready' && isWebhookUnreachable(refusal)) suspects.push(id)
    } else if (role === 'node' && node === 'missing' && !(await store.get(keys.join(identity.cluster, id))))
      obstacles.set(id, 'the masters have not given it a join token')
  }
  return { obstacles, silent: await silentAmong(api, suspects) }
}

/** Tries the writes that make a node ready, without changing anything. Admission also judges a dry run. */
async function whyRefused(
  client: KubeApi,
  { id, group, node, lacksPodRange }: MachineObservation,
): Promise<string | undefined> {
  const metadata = { name: id, labels: { [groupLabel]: group } }
  try {
    if (node === 'missing')
      await client.create('/api/v1/nodes?dryRun=All', { apiVersion: 'v1', kind: 'Node', metadata })
    else {
      if (lacksPodRange) await client.patch(`/api/v1/nodes/${id}?dryRun=All`, { spec: {} })
      await client.patch(`/api/v1/nodes/${id}/status?dryRun=All`, { status: {} })
      // A webhook for the resources `*` sees leases, but no status.
      await client.patch(`${nodeLeasesPath}/${id}?dryRun=All`, { spec: {} })
    }
    return undefined
  } catch (error) {
    return isKubeReason(error, 'AlreadyExists', 'NotFound', 'Conflict') ? undefined : messageOf(error)
  }
}

async function silentAmong(api: Term['api'], nodes: readonly string[]): Promise<Set<string>> {
  const silent = new Set<string>()
  const ask = async (id: string): Promise<void> => {
    const answer = (await api()).rawGet(`/api/v1/nodes/${id}/proxy/healthz`, { timeoutMs: kubeletTimeoutMs })
    await answer.catch((error: unknown) => {
      // A kubelet without a certificate is alive. The same webhook may keep it from getting one.
      if (!messageOf(error).includes('tls:')) silent.add(id)
    })
  }
  for (let at = 0; at < nodes.length; at += kubeletsAtOnce)
    await Promise.all(nodes.slice(at, at + kubeletsAtOnce).map(ask))
  return silent
}
