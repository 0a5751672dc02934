import { randomBytes } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import { HoldfastError } from '../../../base/errors.ts'
import { type Format, jsonFormat } from '../../../base/format.ts'
import { object, string } from '../../../base/shape.ts'
import type { KubeApi, KubeObject } from '../../../kube/api/api.ts'
import { keys } from '../../../state/store/keys.ts'
import { type AgentContext, folders } from '../../context.ts'
import { forEach } from '../../controller.ts'
import { joinGroup } from '../../installed/access.ts'
import { isNodeUnreachable } from '../../node/node-watch.ts'
import type { Observation } from './duty.ts'

/** `CLUSTER/join/MACHINE.json`: what one machine needs to join. Other workers cannot read it. */
export interface WorkerJoin {
  token: string
  /** RFC 3339. */
  expires: string
  server: string
  caPem: string
}

export const joinFormat: Format<WorkerJoin> = jsonFormat(
  object<WorkerJoin>({ token: string, expires: string, server: string, caPem: string }),
)

/** The group of one joining machine. It shows whose token authenticated a request. */
export const joinGroupOf = (machineId: string): string => `${joinGroup}:${machineId}`

const lifetimeMs = 2 * 3600 * 1000
const renewBeforeMs = lifetimeMs / 2
const machineLabel = 'holdfast.dev/joins'
const secrets = '/api/v1/namespaces/kube-system/secrets'

export const isUsable = (join: WorkerJoin | undefined, nowMs: number): join is WorkerJoin =>
  join !== undefined && Date.parse(join.expires) - nowMs > 60_000

/** Worker machines that have no Node yet. */
export const joiningMachines = ({ nodes, machines }: Observation): string[] =>
  machines.flatMap(({ id, role }) => (role === 'node' && nodes && !nodes.has(id) ? [id] : []))

/** Joining machines, and workers whose kubelets have stopped reporting, since their certificates may have expired. */
export const needingTokens = (observation: Observation): string[] => [
  ...joiningMachines(observation),
  ...observation.machines.flatMap(({ id, role }) =>
    role === 'node' && isNodeUnreachable(observation.nodes?.get(id)) ? [id] : [],
  ),
]

/** @throws HoldfastError `join-token-missing` */
export async function ownToken({ store, identity }: AgentContext): Promise<WorkerJoin> {
  const key = keys.join(identity.cluster, identity.machineId)
  const stored = await store.get(key)
  const token = stored && joinFormat.parse(stored.value, key)
  if (isUsable(token, Date.now())) return token
  throw new HoldfastError(
    'join-token-missing',
    'the masters have not created a join token for this machine yet, or it has expired',
  )
}

/**
 * Gives each joining machine its own token, and removes it once the machine is a node or gone. A token is replaced
 * when less than half of its two hours is left, or when its Secret is missing. Costs nothing while no machine joins.
 * @action keep-objects
 */
export function joinTokens(
  { identity, provider }: Pick<AgentContext, 'identity' | 'provider'>,
  readCa = () => readFile(path.join(folders.pki, 'ca.crt'), 'utf8'),
): (api: Pick<KubeApi, 'list' | 'create' | 'delete'>, joining: readonly string[]) => Promise<void> {
  const { cluster, endpoint } = identity
  const server = `https://${endpoint.address}:${endpoint.port}`
  // The agent's own store would also write the tokens to this machine's disk. That is not needed.
  const store = provider.store()
  let tidy = false

  return async (api, joining) => {
    if (tidy && joining.length === 0) return
    tidy = false
    const [records, made] = await Promise.all([
      store.entries(keys.joins(cluster)),
      api.list(`${secrets}?labelSelector=${machineLabel}`),
    ])
    const known = new Set(made.items.map(({ metadata }) => metadata?.name))
    const good = new Map<string, string>()
    const steps: (() => Promise<void>)[] = []
    for (const { key, value } of records) {
      const machine = joining.find((id) => key === keys.join(cluster, id))
      const join = joinFormat.tryParse(value, key)
      const lasts = join !== undefined && Date.parse(join.expires) - Date.now() > renewBeforeMs
      if (machine && lasts && join.server === server && known.has(secretName(join.token))) {
        good.set(machine, secretName(join.token))
      } else if (!machine) steps.push(() => store.delete(key))
    }
    for (const machine of joining.filter((id) => !good.has(id))) {
      steps.push(async () => {
        const expires = new Date(Date.now() + lifetimeMs).toISOString()
        const join = { token: newToken(), expires, server, caPem: await readCa() }
        await api.create(secrets, tokenSecret(machine, join))
        await store.put(keys.join(cluster, machine), joinFormat.write(join))
      })
    }
    const kept = new Set(good.values())
    for (const { metadata } of made.items) {
      if (!kept.has(metadata?.name ?? '')) steps.push(() => api.delete(`${secrets}/${metadata?.name}`))
    }
    await forEach(steps, (step) => step())
    tidy = joining.length === 0
  }
}

const secretName = (token: string): string => `bootstrap-token-${token.split('.')[0]}`

function newToken(): string {
  const letters = (count: number): string =>
    [...randomBytes(count)].map((byte) => 'abcdefghijklmnopqrstuvwxyz012345'[byte % 32]).join('')
  return `${letters(6)}.${letters(16)}`
}

/** @see https://kubernetes.io/docs/reference/access-authn-authz/bootstrap-tokens/ */
function tokenSecret(machine: string, join: WorkerJoin): KubeObject & Record<string, unknown> {
  const [id, secret] = join.token.split('.')
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    type: 'bootstrap.kubernetes.io/token',
    metadata: { name: secretName(join.token), namespace: 'kube-system', labels: { [machineLabel]: machine } },
    stringData: {
      'token-id': id,
      'token-secret': secret,
      expiration: join.expires,
      'usage-bootstrap-authentication': 'true',
      'auth-extra-groups': `${joinGroup},${joinGroupOf(machine)}`,
      description: `Joins ${machine} and no other machine.`,
    },
  }
}
