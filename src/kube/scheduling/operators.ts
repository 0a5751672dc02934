import type { LabelSelector } from '../api/label-selector.ts'
import type { Replica } from './replica.ts'

/** How well-known operators arrange their pods and budgets. Pure. */

/** Rook runs a Deployment for each monitor and OSD, and each kind needs most of its members. */
export const cephDaemonsOf = ({ labels: { app = '' } }: Replica): Replica['owner'] | undefined =>
  ['rook-ceph-mon', 'rook-ceph-osd'].includes(app) ? { kind: 'CephCluster', name: app } : undefined

/** Rook runs one of these Deployments on each node. */
export const isCephNodeAgent = ({ labels: { app = '' } }: Replica): boolean =>
  ['rook-ceph-crashcollector', 'rook-ceph-exporter'].includes(app)

/** Its operator uses it to hold up a drain until data has moved. It says nothing about how many pods are needed. */
export const guardsData = (selector: LabelSelector | undefined): boolean =>
  /"(longhorn\.io\/|cnpg\.io\/|rook-ceph-(mon|osd)")/.test(JSON.stringify(selector ?? {}))
