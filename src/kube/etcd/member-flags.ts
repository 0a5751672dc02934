import { cipherSuites, ports } from '../../base/constants.ts'
import type { EtcdName } from '../../spec/types.ts'

export interface MemberFlags {
  cluster: string
  etcd: EtcdName
  seat: string
  address: string
  dataDir: string
  /** Contains ca.crt, server.{crt,key} and peer.{crt,key}. */
  pkiDir: string
  quotaBytes: number
  token: string
  /** The peer URL of every member at the first start, by seat. etcd ignores it once there is data. */
  initialCluster: Record<string, string>
  /** `new` only in the short-lived bootstrap process, never in a static pod. */
  initialState: 'new' | 'existing'
}

/**
 * Log entries between on-disk raft snapshots, which hold only the membership and take a few kilobytes.
 *
 * The default of 10,000 is unsafe with etcd 3.6. Until its first snapshot, a bootstrap member's log starts with
 * "cluster version 3.0". On restart, the member mistakes that entry for a downgrade and writes a snapshot mid-log that
 * mixes the old raft configuration with the current membership. If a peer was replaced in between, the member does not
 * learn of the replacement on its next start (up to at least 3.6.16: ClusterVersionSet in
 * server/etcdserver/apply/apply.go). With 100, the first snapshot is taken before the cluster is up. etcd already takes
 * in-memory snapshots at that rate.
 */
const snapshotCount = 100

/** Requires client and peer certificates. @param pkiDir contains ca.crt, server.{crt,key} and peer.{crt,key} */
export const tlsFlags = (pkiDir: string): string[] => [
  '--client-cert-auth=true',
  `--trusted-ca-file=${pkiDir}/ca.crt`,
  `--cert-file=${pkiDir}/server.crt`,
  `--key-file=${pkiDir}/server.key`,
  '--peer-client-cert-auth=true',
  `--peer-trusted-ca-file=${pkiDir}/ca.crt`,
  `--peer-cert-file=${pkiDir}/peer.crt`,
  `--peer-key-file=${pkiDir}/peer.key`,
]

/** The command line for one etcd member. fsync stays on. docs/reference/kubeadm.md explains each choice. */
export function memberFlags(member: MemberFlags): string[] {
  const port = ports.etcd[member.etcd]
  const listen = (number: number): string =>
    [`https://127.0.0.1:${number}`, `https://${member.address}:${number}`].join(',')
  return [
    `--name=${member.seat}`,
    `--data-dir=${member.dataDir}`,
    `--listen-client-urls=${listen(port.client)}`,
    `--advertise-client-urls=${clientUrl(member.cluster, member.etcd, member.seat)}`,
    `--listen-peer-urls=https://${member.address}:${port.peer}`,
    `--initial-advertise-peer-urls=${peerUrl(member.cluster, member.etcd, member.seat)}`,
    `--initial-cluster=${Object.entries(member.initialCluster)
      .map(([name, url]) => `${name}=${url}`)
      .sort()
      .join(',')}`,
    `--initial-cluster-state=${member.initialState}`,
    `--initial-cluster-token=${member.token}`,
    `--listen-metrics-urls=http://127.0.0.1:${port.metrics}`,
    ...tlsFlags(member.pkiDir),
    `--cipher-suites=${cipherSuites.join(',')}`,
    // Peers are authenticated by a CA that signs only master certificates, and the dialling side verifies the SANs. The
    // accepting side would do a reverse lookup, which fails until a peer's new address has propagated everywhere.
    '--peer-skip-client-san-verification=true',
    `--quota-backend-bytes=${member.quotaBytes}`,
    `--snapshot-count=${snapshotCount}`,
    '--auto-compaction-mode=periodic',
    '--auto-compaction-retention=1h',
    '--watch-progress-notify-interval=5s',
    '--strict-reconfig-check=true',
    '--logger=zap',
    '--log-level=info',
  ]
}

/**
 * Peer URLs and certificates use seat hostnames, never addresses, so members find each other even if they all come back
 * with new addresses.
 */
export const memberHostName = (cluster: string, etcd: EtcdName, seat: string): string =>
  `${seat}.${etcd}.${cluster}.internal`

export const peerUrl = (cluster: string, etcd: EtcdName, seat: string): string =>
  `https://${memberHostName(cluster, etcd, seat)}:${ports.etcd[etcd].peer}`

export const clientUrl = (cluster: string, etcd: EtcdName, seat: string): string =>
  `https://${memberHostName(cluster, etcd, seat)}:${ports.etcd[etcd].client}`
