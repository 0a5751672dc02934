import type { LabelSelector } from '../api/label-selector.ts'
import type { Replica } from './replica.ts'

/** How well-known operators arrange their pods and budgets. Pure. */

/**
 * Pods that need a majority among them, although they have several owners. Rook runs a Deployment for each monitor and
 * OSD, and Strimzi a StrimziPodSet for each pool of controllers.
 */
export function quorumGroupOf({ labels }: Replica): Replica['owner'] | undefined {
  const { app = '', 'strimzi.io/cluster': kafka, 'strimzi.io/controller-role': isController } = labels
  if (['rook-ceph-mon', 'rook-ceph-osd'].includes(app)) return { kind: 'CephCluster', name: app }
  return isController === 'true' ? { kind: 'Kafka', name: `${kafka}-controllers` } : undefined
}

/** Each Ceph manager has its own Deployment, but they are one application: a standby takes over from the active one. */
export const standbyGroupOf = ({ labels: { app } }: Replica): Replica['owner'] | undefined =>
  app === 'rook-ceph-mgr' ? { kind: 'CephCluster', name: app } : undefined

export const isOsd = ({ labels: { app } }: Replica): boolean => app === 'rook-ceph-osd'

/**
 * Whether they count as one member. A daemon on a lost node has a terminating and a pending pod. Ceph keeps each copy on
 * another host, so the OSDs of one host count once.
 */
export function isSameCephMember(one: Replica, other: Replica): boolean {
  const id = one.labels['ceph_daemon_id']
  return (
    (id !== undefined && id === other.labels['ceph_daemon_id']) || (isOsd(one) && one.node === other.node)
  )
}

export const isCloudNativePg = ({ labels, owner }: Replica): boolean =>
  labels['app.kubernetes.io/name'] === 'cloudnative-pg' && owner.kind === 'Deployment'

export const isCloudNativePgPrimary = ({ labels }: Replica): boolean =>
  (labels['cnpg.io/instanceRole'] ?? labels['role']) === 'primary'

/** Rook runs one of these Deployments on each node. */
export const isCephNodeAgent = ({ labels: { app = '' } }: Replica): boolean =>
  ['rook-ceph-crashcollector', 'rook-ceph-exporter'].includes(app)

/** It serves the disks or the daemons of one node, so it has no purpose without that node. */
export const isCephNodeDaemon = ({ app = '' }: Readonly<Record<string, string>>): boolean =>
  /^rook-ceph-(mon|osd|crashcollector|exporter)$/.test(app)

/**
 * Its operator uses it to hold up a drain until data has moved. It says nothing about how many pods are needed. While
 * an OSD is down, Rook has one for each other failure domain, which selects only by the CRUSH location.
 */
export const guardsData = (selector: LabelSelector | undefined): boolean =>
  /"(longhorn\.io\/|cnpg\.io\/|strimzi\.io\/|rook-ceph-(mon|osd)"|topology-location-)/.test(
    JSON.stringify(selector ?? {}),
  )
