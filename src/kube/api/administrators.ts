import { randomBytes } from 'node:crypto'
import { type RecordOf, structFormat } from '../../base/format.ts'
import { listOf, string } from '../../base/shape.ts'
import { keys } from '../../state/store/keys.ts'
import { readRecord, type StateStore } from '../../state/store/store.ts'
import { isKubeReason, type KubeApi } from './api.ts'
import type { ClusterRoleBinding } from './objects.ts'

/**
 * Certificates cannot be revoked, but their group's permissions can. A restore rolls back the binding in etcd, so the
 * group is also recorded in the state store.
 */
type Administrators = RecordOf<typeof format>
const format = structFormat({ group: string, revoked: listOf(string) })

export interface AdministratorsScope {
  api: KubeApi
  store: StateStore
  cluster: string
}

const rbac = 'rbac.authorization.k8s.io'
const bindings = `/apis/${rbac}/v1/clusterrolebindings`
export const bindingName = 'holdfast:administrators'
export const groupPattern = /holdfast:administrators:[0-9a-f]{16}/g
const newGroup = (): string => `${bindingName}:${randomBytes(8).toString('hex')}`

const bindingOf = (group: string) => ({
  apiVersion: `${rbac}/v1`,
  kind: 'ClusterRoleBinding',
  metadata: { name: bindingName },
  roleRef: { apiGroup: rbac, kind: 'ClusterRole', name: 'cluster-admin' },
  subjects: [{ apiGroup: rbac, kind: 'Group', name: group }],
})

async function boundGroup(api: KubeApi): Promise<string | undefined> {
  return (await api.tryGet<ClusterRoleBinding>(`${bindings}/${bindingName}`))?.subjects?.[0]?.name
}

export async function readAdministrators(
  store: StateStore,
  cluster: string,
): Promise<Administrators | undefined> {
  return readRecord(store, keys.administrators(cluster), format)
}

/** Records this group as current and all previous groups as revoked. */
async function record({ store, cluster }: AdministratorsScope, group: string, bound?: string): Promise<void> {
  const known = await readAdministrators(store, cluster)
  const former = [...(known?.revoked ?? []), known?.group, bound]
  const revoked = [...new Set(former.flatMap((one) => (one === undefined || one === group ? [] : [one])))]
  await store.put(keys.administrators(cluster), format.write({ group, revoked }))
}

async function bind(scope: AdministratorsScope, group: string): Promise<void> {
  const bound = await boundGroup(scope.api)
  if (bound === group) return
  await record(scope, group, bound)
  await scope.api.patch(`${bindings}/${bindingName}`, bindingOf(group), { type: 'apply' })
}

/** Invalidates every kubeconfig exported so far. */
export const revokeAdministrators = (scope: AdministratorsScope): Promise<void> => bind(scope, newGroup())

/** Call after a restore, so that the restore does not change which kubeconfigs are valid. */
export async function bindRecordedGroup(scope: AdministratorsScope): Promise<void> {
  const known = await readAdministrators(scope.store, scope.cluster)
  if (known) await bind(scope, known.group)
}

/** Records the currently bound group, which older releases did not do. A revoked group is unbound again. */
export async function recordBoundGroup(scope: AdministratorsScope): Promise<void> {
  if (await boundGroup(scope.api)) await record(scope, await administratorsGroup(scope))
}

/** The group used in exported kubeconfigs. Created on first use. */
export async function administratorsGroup(scope: AdministratorsScope): Promise<string> {
  const { api, store, cluster } = scope
  const [bound, known] = await Promise.all([boundGroup(api), readAdministrators(store, cluster)])
  if (bound && known?.revoked.includes(bound)) {
    await bind(scope, known.group)
    return known.group
  }
  if (bound) return bound
  const group = newGroup()
  try {
    await api.create(bindings, bindingOf(group))
  } catch (error) {
    const winner = isKubeReason(error, 'AlreadyExists') ? await boundGroup(api) : undefined
    if (winner) return winner
    throw error
  }
  if (known) await record(scope, group)
  return group
}
