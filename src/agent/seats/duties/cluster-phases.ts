import { createHash } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { compareVersions, minorOf } from '../../../core/plan/versions.ts'
import { fromKubeconfig, isKubeReason, type KubeApi, type KubeObject } from '../../../kube/api/api.ts'
import type { ConfigMap, Node, Secret } from '../../../kube/api/objects.ts'
import { superAdminConf } from '../../context.ts'
import { readIfThere } from '../../files.ts'
import { adminGroup, administrators, clusterAdmin } from '../../installed/access.ts'
import { decideObject } from '../../installed/decide.ts'
import { collectionOf, configMap, pathOf } from '../../installed/manifest.ts'
import { groupLabel } from '../../node/node-watch.ts'
import { kubeadmInit } from '../kubernetes.ts'

/** The ConfigMap `kube-system/holdfast` records the last complete installation. Earlier releases read it, too. */
export interface Marker {
  /** The Kubernetes version. */
  version: string
  revision: number
  /** A hash of the endpoint and the CA. Earlier releases reinstall everything if it differs from their own. */
  place: string
}

export const revisions = {
  /** From this revision on, the setup leaves none of kubeadm's permissive bindings or tokens behind. */
  closed: 4,
  /** From this revision on, every object has Holdfast's label. */
  marked: 5,
} as const

const markerObject = (phases: string) => configMap('holdfast', { phases })
const textOf = ({ version, revision, place }: Marker): string => [version, revision, place].join('/')

/** @throws KubeApiError `Forbidden` while admin.conf has no permissions. */
export async function readMarker(api: Pick<KubeApi, 'tryGet'>): Promise<Marker | undefined> {
  const found = await api.tryGet<ConfigMap>(pathOf(markerObject('')))
  const [version = '', revision, place = ''] = found?.data?.['phases']?.split('/') ?? []
  return /^\d+\.\d+\.\d+/.test(version) ? { version, revision: Number(revision) || 0, place } : undefined
}

export async function writeMarker(api: KubeApi, marker: Marker): Promise<void> {
  const object = markerObject(textOf(marker))
  await api.patch(pathOf(object), object, { type: 'apply' })
}

export const placeOf = ({ address, port }: { address: string; port: number }, caPem: string): string =>
  createHash('sha256').update(`${address}:${port}\n${caPem}`).digest('hex').slice(0, 16)

/**
 * The Kubernetes version whose objects the cluster should have. During an upgrade it stays the old one until every
 * node runs the new one: kube-proxy must not be newer than an apiserver, and its new image is only on new machines.
 * A master on the old version may briefly coordinate, so objects are downgraded only once no node is newer.
 * @param own this master's version
 */
export async function versionToInstall(
  api: Pick<KubeApi, 'each'>,
  own: string,
  installed: string | undefined,
): Promise<string> {
  if (installed === undefined) return own
  const direction = Math.sign(compareVersions(own, installed))
  if (direction === 0 || (direction < 0 && minorOf(installed) !== minorOf(own))) return installed
  let isAnyBehind = false
  await api.each<Node>('/api/v1/nodes', ({ metadata, status }) => {
    const version = status?.nodeInfo?.kubeletVersion
    if (metadata?.labels?.[groupLabel] && version && Math.sign(compareVersions(own, version)) === direction)
      isAnyBehind = true
  })
  return isAnyBehind ? installed : own
}

/**
 * Grants admin.conf its permissions, in a new cluster or after its role or binding was deleted. Only super-admin.conf, which
 * bypasses RBAC, can do that. If this master has already deleted that file, kubeadm recreates it.
 *
 * Removing the group from the binding is the only user edit that is reverted: it locks out the agents and the CLI.
 */
export async function bindAdministrators(): Promise<void> {
  if ((await readIfThere(superAdminConf)) === undefined) await kubeadmInit(new Set(['kubeconfig']))
  const api = await fromKubeconfig(superAdminConf)
  try {
    if (!(await api.tryGet(pathOf(clusterAdmin)))) await api.create(collectionOf(clusterAdmin), clusterAdmin)
    const path = pathOf(administrators)
    const found = await api.tryGet<KubeObject & { subjects?: { kind: string; name: string }[] }>(path)
    const step = decideObject(
      { manifest: administrators, component: 'access', isOn: true, adopts: false },
      found,
    )
    const { subjects = [] } = found ?? {}
    if (step.do === 'create') await api.create(collectionOf(administrators), step.object)
    else if (!subjects.some(({ kind, name }) => kind === adminGroup.kind && name === adminGroup.name))
      await api.replace(path, { ...found, subjects: [...subjects, adminGroup] })
  } catch (error) {
    if (!isKubeReason(error, 'AlreadyExists')) throw error
  } finally {
    api.close()
  }
}

/** Once the admin binding exists, every master deletes the kubeconfig that bypasses RBAC. @action boot-machine */
export async function dropSuperAdmin(): Promise<void> {
  if ((await readIfThere(superAdminConf)) !== undefined) await rm(superAdminConf, { force: true })
}

/**
 * Hardens clusters from the first releases. kubeadm's binding lets anyone with a bootstrap token join as any
 * node, even as a master. kubeadm also created a token that is valid for a day and that nothing uses.
 */
export async function revokeKubeadmBootstrapAccess(api: KubeApi): Promise<void> {
  await api.delete(`${collectionOf(administrators)}/kubeadm:node-autoapprove-bootstrap`)
  const secrets = '/api/v1/namespaces/kube-system/secrets'
  const unused: string[] = []
  await api.each<Secret>(
    `${secrets}?fieldSelector=${encodeURIComponent('type=bootstrap.kubernetes.io/token')}`,
    ({ metadata, data }) => {
      const description = Buffer.from(data?.['description'] ?? '', 'base64').toString('utf8')
      if (description.includes('kubeadm init')) unused.push(metadata?.name ?? '')
    },
  )
  for (const name of unused) await api.delete(`${secrets}/${name}`)
}
