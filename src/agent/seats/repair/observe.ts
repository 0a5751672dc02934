import { nodeLeasesPath } from '../../../base/constants.ts'
import { messageOf } from '../../../base/errors.ts'
import { mapLimit } from '../../../base/pool.ts'
import { type ComponentName, isComponent } from '../../../core/quorum/components.ts'
import type { Circumstances } from '../../../core/repair/decide.ts'
import { isBroken, isNodeDown, type MachineObservation } from '../../../core/repair/health.ts'
import { isWebhookUnreachable } from '../../../kube/api/admission.ts'
import { isKubeReason, type KubeApi } from '../../../kube/api/api.ts'
import { isReady, type Node } from '../../../kube/api/objects.ts'
import { healthExclusions } from '../../../kube/config/kubeadm-config.ts'
import { masterLabel } from '../../../kube/kubeadm/nodes.ts'
import { isPlugin } from '../../../spec/networking.ts'
import type { EtcdName } from '../../../spec/types.ts'
import { rotationFormat } from '../../../state/pki/rotation.ts'
import { parseStoredGroup } from '../../../state/store/declarations.ts'
import {
  type Heartbeat,
  heartbeatFormat,
  joinDuties,
  notApproved,
  stoppedOnPurpose,
} from '../../../state/store/heartbeats.ts'
import { keys } from '../../../state/store/keys.ts'
import { readRecord } from '../../../state/store/store.ts'
import type { AgentContext } from '../../context.ts'
import type { LivingMachine } from '../../instance-provider.ts'
import { failingIn, lacksNetwork } from '../../node/node-conditions.ts'
import { groupLabel } from '../../node/node-watch.ts'
import type { Term } from '../duties/duty.ts'
import { readSeats } from '../etcd/claim.ts'
import { seatClients } from '../etcd/space.ts'

/** A command renews its lock every 10 s. One that was killed leaves it behind. */
const abandonedMs = 45_000

export function observedMachine(
  { cluster }: AgentContext,
  machine: LivingMachine,
  node: Node | undefined,
): MachineObservation {
  const { id, group, role, zone, state, userData } = machine
  const conditions = node?.status?.conditions
  const waitsForUser = isPlugin(cluster.spec.networking.kind) && lacksNetwork(conditions)
  return {
    ...{ id, group, role, zone, state },
    node: !node ? 'missing' : isReady(node) ? 'ready' : waitsForUser ? 'lacks-network' : 'not-ready',
    failing: role === 'master' ? failingIn(conditions) : [],
    hasRawDisks: machine.hasRawDisks ?? (userData?.settings?.rawDisks ?? []).length > 0,
    isJoining: role === 'master' && node?.metadata?.labels?.[masterLabel] === undefined,
    lacksPodRange: node !== undefined && !node.spec?.podCIDR,
  }
}

/** Probes the API through the control plane endpoint, as workers do. */
export const whyNoApi = (api: () => Promise<KubeApi>): Promise<string | undefined> =>
  api()
    .then((client) => client.rawGet(`/readyz?${healthExclusions}`))
    .then(
      () => undefined,
      () => 'the API is not responding',
    )

interface QuorumObservation {
  voters: number
  /** Machines whose members serve linearizable reads. */
  serving: string[]
  /** `unknown` if members serve, but none lists the alarms. */
  alarm: string | undefined
}

export async function observeQuorum(
  context: AgentContext,
  etcd: EtcdName,
  connect = seatClients,
): Promise<QuorumObservation> {
  const holders = new Map((await readSeats(context)).map(({ record }) => [record.seat, record.machine]))
  const members = await connect(context.identity.cluster, etcd, [...holders.keys()])
  try {
    const answers = await Promise.all(
      members.map(async ({ seat, client }) => {
        const list = await client.memberList({ linearizable: true }).catch(() => undefined)
        const voters = list?.members.filter(({ isLearner }) => !isLearner) ?? []
        return voters.some(({ name }) => name === seat) ? [{ seat, client, voters: voters.length }] : []
      }),
    )
    const serving = answers.flat()
    const alarms =
      serving.length > 0
        ? await Promise.any(serving.map(({ client }) => client.alarms())).catch(() => undefined)
        : []
    return {
      voters: Math.max(0, ...serving.map(({ voters }) => voters)),
      serving: serving.flatMap(({ seat }) => holders.get(seat) ?? []),
      alarm: alarms ? alarms.find(({ type }) => type !== 'NONE')?.type : 'unknown',
    }
  } finally {
    for (const { client } of members) client.close()
  }
}

/** @returns a function that says what an operator is doing to the cluster, or has not finished */
export function operationWatch(
  { store, identity: { cluster }, provider }: AgentContext,
  now: () => number,
): () => Promise<string | undefined> {
  let lock = { revision: 0, sinceMs: 0 }
  return async () => {
    const held = await store.get(keys.lock(cluster, 'operation'))
    if (held && held.revision !== lock.revision) lock = { revision: held.revision, sinceMs: now() }
    // The cached record may be up to `restMs` old.
    if (held && now() - lock.sinceMs < abandonedMs + 2 * (provider.restMs ?? 0))
      return 'an operator’s command is changing the cluster'
    if (await store.get(keys.deletion(cluster))) return 'the cluster is being deleted'
    if (await store.get(keys.restoring(cluster))) return '`holdfast restore` has not finished'
    const rotation = await readRecord(store, keys.rotation(cluster), rotationFormat)
    if (rotation && rotation.stage !== 'done') return '`holdfast certs rotate-ca` has not finished'
    return undefined
  }
}

/**
 * Returns a function that gathers what `decideRepairs` needs besides the machines. It throws if the state store is
 * unreachable, so nothing is repaired without it.
 */
export function circumstancesOf(
  { context, api }: Pick<Term, 'context' | 'api'>,
  now: () => number,
  observedQuorum: typeof observeQuorum,
): (machines: readonly MachineObservation[]) => Promise<Circumstances> {
  const { store, identity } = context
  const { cluster } = identity
  const operation = operationWatch(context, now)

  async function heartbeatOf(machine: string): Promise<Heartbeat | undefined> {
    const key = keys.machine(cluster, machine)
    const stored = await store.get(key)
    return stored && heartbeatFormat.tryParse(stored.value, key)
  }

  async function joinTrouble(): Promise<string | undefined> {
    const waiting = (await heartbeatOf(identity.machineId))?.waiting ?? {}
    const duty = Object.values(joinDuties).find((part) => waiting[part]?.startsWith(notApproved) === false)
    return duty && `no worker can join, because the masters cannot provide ${duty}`
  }

  return async (machines) => {
    const broken = machines.filter(isBroken)
    const [main, events, noApi] = await Promise.all([
      observedQuorum(context, 'main'),
      observedQuorum(context, 'events'),
      whyNoApi(api),
    ])
    const alarm = main.alarm === 'unknown' ? 'cannot list its alarms' : `has raised the ${main.alarm} alarm`
    const apiTrouble = noApi ?? (main.alarm && `etcd main ${alarm}`)
    const { obstacles, silent } = await findObstacles({ context, api }, apiTrouble ? [] : broken)
    for (const { record } of await readSeats(context))
      if (record.leaving) {
        obstacles.set(record.machine, 'an operator has started removing it')
        silent.delete(record.machine)
      }
    const stopped = new Map<string, ComponentName[]>()
    for (const { id } of broken) stopped.set(id, stoppedOnPurpose(await heartbeatOf(id)).filter(isComponent))
    const declared = (await store.entries(keys.groups(cluster))).map(({ key, value }) =>
      parseStoredGroup(value, key),
    )
    const groups = new Map(declared.map(({ metadata, spec }) => [metadata.name, spec]))
    return {
      groups,
      apiTrouble,
      joinTrouble: await joinTrouble(),
      operation: await operation(),
      stopped,
      obstacles,
      silent,
      losses: new Map(Object.entries(context.workloads.losses())),
      etcd: { main, events },
    }
  }
}

const kubeletTimeoutMs = 3_000
const maxConcurrentProbes = 50

/** Finds external causes that keep these machines from becoming ready nodes. `Circumstances` explains both fields. */
async function findObstacles(
  { context: { store, identity }, api }: Pick<Term, 'context' | 'api'>,
  broken: readonly MachineObservation[],
): Promise<{ obstacles: Map<string, string>; silent: Set<string> }> {
  const obstacles = new Map<string, string>()
  const suspects: string[] = []
  // One request for all machines of a group in the same state: a webhook that is down takes seconds to fail.
  const refusals = new Map<string, string | undefined>()
  for (const machine of broken.filter(isNodeDown)) {
    const { id, group, role, node, lacksPodRange } = machine
    const kind = `${group} ${node} ${lacksPodRange}`
    if (!refusals.has(kind)) refusals.set(kind, await whyRefused(await api(), machine))
    const refusal = refusals.get(kind)
    if (refusal) {
      obstacles.set(id, `the API rejects writes that its node needs (${refusal.slice(0, 300)})`)
      if (node === 'not-ready' && isWebhookUnreachable(refusal)) suspects.push(id)
    } else if (role === 'node' && node === 'missing' && !(await store.get(keys.join(identity.cluster, id))))
      obstacles.set(id, 'the masters have not given it a join token')
  }
  return { obstacles, silent: await unreachableKubelets(api, suspects) }
}

/** Dry-runs the writes that make a node Ready. Admission control also applies to dry runs. */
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

async function unreachableKubelets(api: Term['api'], nodes: readonly string[]): Promise<Set<string>> {
  const unreachable = new Set<string>()
  const ask = async (id: string): Promise<void> => {
    const answer = (await api()).rawGet(`/api/v1/nodes/${id}/proxy/healthz`, { timeoutMs: kubeletTimeoutMs })
    await answer.catch((error: unknown) => {
      // A kubelet without a certificate is alive. The same webhook may keep it from getting one.
      if (!messageOf(error).includes('tls:')) unreachable.add(id)
    })
  }
  await mapLimit(nodes, maxConcurrentProbes, ask)
  return unreachable
}
