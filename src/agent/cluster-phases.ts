import { createHash } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { fromKubeconfig, isKubeReason, type KubeApi, type KubeObject } from '../controlplane/api.ts'
import { compareVersions } from '../plan/versions.ts'
import type { ClusterSpec } from '../spec/types.ts'
import { type AgentContext, folders } from './context.ts'
import { apiEnvironment, applyCoreDns } from './core-dns.ts'
import { readIfThere } from './files.ts'
import { joinGroup } from './join-tokens.ts'
import { clusterPhases, kubeadmInit, superAdminConf } from './kubernetes.ts'
import { groupLabel, type Node } from './node-watch.ts'

const marker = '/api/v1/namespaces/kube-system/configmaps/holdfast'
const rbac = 'rbac.authorization.k8s.io'
const rbacPath = `/apis/${rbac}/v1`

/** Raised when the phases themselves change, so that they run again. */
const revision = 4

/**
 * Whether the cluster-wide phases ran for this version of Kubernetes, or for a newer one, and here: a restored backup
 * may be of a cluster with another authority and endpoint.
 */
export async function clusterPhasesDone(api: KubeApi, context: AgentContext): Promise<boolean> {
  const found = await api.tryGet<{ data?: Record<string, string> }>(marker)
  const [version, made, place] = found?.data?.phases?.split('/') ?? []
  if (version === undefined || (place !== undefined && place !== (await placeOf(context)))) return false
  const age = compareVersions(version, context.cluster.spec.kubernetesVersion)
  return age > 0 || (age === 0 && Number(made) >= revision)
}

async function placeOf({ identity: { endpoint } }: AgentContext): Promise<string> {
  const hash = createHash('sha256').update(`${endpoint.address}:${endpoint.port}\n`)
  return hash
    .update((await readIfThere(join(folders.pki, 'ca.crt'))) ?? '')
    .digest('hex')
    .slice(0, 16)
}

/**
 * During an upgrade the phases wait until every node runs the new version: kube-proxy must not be newer than an
 * apiserver, and its new image is only on new machines.
 */
export async function areAllUpgraded(api: Pick<KubeApi, 'list'>, { spec }: ClusterSpec): Promise<boolean> {
  const nodes = await api.list<Node>('/api/v1/nodes').catch((error: unknown) => {
    // The phases themselves give administrators their rights: this cluster is new.
    if (isKubeReason(error, 'Forbidden')) return { items: [] }
    throw error
  })
  return nodes.items.every(({ metadata, status }) => {
    const version = status?.nodeInfo?.kubeletVersion
    const isOurs = Boolean(metadata?.labels?.[groupLabel])
    return !isOurs || !version || compareVersions(version, spec.kubernetesVersion) >= 0
  })
}

/**
 * Sets up what the whole cluster shares: rights of administrators and join tokens, kubeadm's configuration, CoreDNS
 * and kube-proxy. The master with the duties does this. Every part can be repeated.
 * @param zones how many zones have a master.
 * @param onJoinable called as soon as machines can join, because workers wait for it.
 */
export async function doClusterPhases(
  context: AgentContext,
  zones: number,
  onJoinable: (api: KubeApi) => Promise<void>,
): Promise<void> {
  const { cluster } = context
  // Only super-admin.conf, which bypasses all rights, can give admin.conf its rights. A master that ran before has
  // deleted it.
  if ((await readIfThere(superAdminConf)) === undefined) await kubeadmInit(new Set(['kubeconfig']))
  const first = await fromKubeconfig(superAdminConf)
  try {
    await bindGroup(first, 'kubeadm:cluster-admins', 'cluster-admin', 'kubeadm:cluster-admins')
    await allowReachingKubelets(first)
    const joinable = Promise.all([kubeadmInit(clusterPhases), allowJoining(first)])
    await Promise.all([
      joinable.then(() => Promise.all([onJoinable(first), closeWhatKubeadmOpened(first)])),
      applyCoreDns(first, zones, apiEnvironment(context.identity.endpoint, cluster.spec.networking.kind)),
      allowReadingNodes(first),
      cluster.spec.networking.kind === 'cni' ? undefined : allowReadingPolicies(first),
    ])
    await createIfMissing(first, '/api/v1/namespaces/kube-system/configmaps', {
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name: 'holdfast', namespace: 'kube-system' },
    })
    const phases = [cluster.spec.kubernetesVersion, revision, await placeOf(context)].join('/')
    await first.patch(marker, { data: { phases } })
  } finally {
    first.close()
  }
}

/** Once administrators have their rights, every master deletes the file that bypasses them. */
export async function dropSuperAdmin(): Promise<void> {
  if ((await readIfThere(superAdminConf)) !== undefined) await rm(superAdminConf, { force: true })
}

/**
 * Since 1.35.5 and 1.36.1, apiservers need this binding for logs and exec. kubeadm creates it in a phase that an upgrade
 * from an earlier patch runs last, so the upgrade would wait for it forever.
 */
const allowReachingKubelets = (api: KubeApi): Promise<void> =>
  bind(api, 'kubeadm:apiserver-kubelet-client', 'system:kubelet-api-admin', {
    kind: 'User',
    name: 'kube-apiserver-kubelet-client',
  })

/** A kubelet may read only its own node; the agent on a worker needs the others' pod ranges. */
const allowReadingNodes = (api: KubeApi): Promise<void> =>
  allowGroup(api, 'holdfast:pod-network', 'system:nodes', [
    { apiGroups: [''], resources: ['nodes'], verbs: ['get', 'list', 'watch'] },
  ])

/** Policies name pods by their labels, so the agent on a worker needs those of all pods. */
const allowReadingPolicies = (api: KubeApi): Promise<void> =>
  allowGroup(api, 'holdfast:network-policies', 'system:nodes', [
    { apiGroups: [''], resources: ['pods', 'namespaces'], verbs: ['list', 'watch'] },
    { apiGroups: ['networking.k8s.io'], resources: ['networkpolicies'], verbs: ['list', 'watch'] },
  ])

/** What `kubeadm join` and the kubelet do with a join token. */
const allowJoining = (api: KubeApi): Promise<void> =>
  allowGroup(api, 'holdfast:join', joinGroup, [
    { apiGroups: [''], resources: ['nodes'], verbs: ['get'] },
    {
      apiGroups: [''],
      resources: ['configmaps'],
      resourceNames: ['kubeadm-config', 'kubelet-config', 'kube-proxy'],
      verbs: ['get'],
    },
    {
      apiGroups: ['certificates.k8s.io'],
      resources: ['certificatesigningrequests'],
      verbs: ['create', 'get', 'list', 'watch'],
    },
  ])

/**
 * With kubeadm's binding, Kubernetes lets anyone with a bootstrap token join as any node, even as a master. kubeadm
 * also creates a token that is valid for a day and that nothing uses.
 */
async function closeWhatKubeadmOpened(api: KubeApi): Promise<void> {
  await api.delete(`${rbacPath}/clusterrolebindings/kubeadm:node-autoapprove-bootstrap`)
  const secrets = '/api/v1/namespaces/kube-system/secrets'
  const tokens = await api.list<KubeObject & { data?: Record<string, string> }>(
    `${secrets}?fieldSelector=${encodeURIComponent('type=bootstrap.kubernetes.io/token')}`,
  )
  for (const token of tokens.items) {
    const description = Buffer.from(token.data?.description ?? '', 'base64').toString('utf8')
    if (description.includes('kubeadm init')) await api.delete(`${secrets}/${token.metadata?.name}`)
  }
}

/** A ClusterRole of this name with these rules, for this group. */
async function allowGroup(
  api: KubeApi,
  name: string,
  group: string,
  rules: readonly object[],
): Promise<void> {
  const role = { apiVersion: `${rbac}/v1`, kind: 'ClusterRole', metadata: { name }, rules }
  await createIfMissing(api, `${rbacPath}/clusterroles`, role)
  await bindGroup(api, name, name, group)
}

const bindGroup = (api: KubeApi, name: string, role: string, group: string): Promise<void> =>
  bind(api, name, role, { kind: 'Group', name: group })

const bind = (
  api: KubeApi,
  name: string,
  role: string,
  subject: { kind: string; name: string },
): Promise<void> =>
  createIfMissing(api, `${rbacPath}/clusterrolebindings`, {
    apiVersion: `${rbac}/v1`,
    kind: 'ClusterRoleBinding',
    metadata: { name },
    roleRef: { apiGroup: rbac, kind: 'ClusterRole', name: role },
    subjects: [{ apiGroup: rbac, ...subject }],
  })

async function createIfMissing(api: KubeApi, path: string, object: unknown): Promise<void> {
  try {
    await api.create(path, object)
  } catch (error) {
    if (!isKubeReason(error, 'AlreadyExists')) throw error
  }
}
