import { ports } from '../../base/constants.ts'
import type { EtcdName } from '../../spec/types.ts'

/**
 * Peer URLs and certificates use the seats' names, never addresses. So members find each other even if all of them
 * return with new addresses.
 */
export const memberHostName = (cluster: string, etcd: EtcdName, seat: string): string =>
  `${seat}.${etcd}.${cluster}.internal`

export const peerUrl = (cluster: string, etcd: EtcdName, seat: string): string =>
  `https://${memberHostName(cluster, etcd, seat)}:${ports.etcd[etcd].peer}`

export const clientUrl = (cluster: string, etcd: EtcdName, seat: string): string =>
  `https://${memberHostName(cluster, etcd, seat)}:${ports.etcd[etcd].client}`
