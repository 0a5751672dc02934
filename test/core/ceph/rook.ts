// Objects as Rook 1.20.6 writes them: pkg/operator/ceph/cluster/cephstatus.go for `status.ceph`,
// pkg/operator/ceph/controller/conditions.go for the phase, and pkg/operator/ceph/cluster/osd/labels.go for OSDs.
// The codes are from Ceph's src/mon/PGMap.cc, src/osd/OSDMap.cc and doc/rados/operations/health-checks.rst.

const messages = {
  PG_DEGRADED: 'Degraded data redundancy: 21/63 objects degraded (33.333%), 9 pgs degraded',
  PG_AVAILABILITY: 'Reduced data availability: 9 pgs inactive',
  PG_DAMAGED: 'Possible data damage: 1 pg inconsistent',
  OSD_DOWN: '1 osds down',
  OSD_HOST_DOWN: '1 host (1 osds) down',
  OSD_NEARFULL: '1 nearfull osd(s)',
  OSD_FULL: '1 full osd(s)',
  OSDMAP_FLAGS: 'noscrub flag(s) set',
  error: 'failed to get status. timed out: exit status 1',
}
const severities = { PG_DAMAGED: 'HEALTH_ERR', OSD_FULL: 'HEALTH_ERR', error: 'Urgent' }

export const created = { type: 'Ready', status: 'True', reason: 'ClusterCreated' }
export const progressing = (status: string) => ({ type: 'Progressing', status, reason: 'ClusterProgressing' })

/** @param codes the health checks that Ceph raises, separated by spaces */
export function cephCluster(codes = '', { atMs = Date.now(), conditions = [created], spec = {} } = {}) {
  const raised = codes.split(' ').filter(Boolean)
  const details = raised.map((code) => [
    code,
    { severity: severities[code] ?? 'HEALTH_WARN', message: messages[code] ?? code.toLowerCase() },
  ])
  const worst = raised.some((code) => code in severities) ? 'HEALTH_ERR' : 'HEALTH_WARN'
  return {
    metadata: { namespace: 'rook-ceph', name: 'main' },
    spec: {
      disruptionManagement: { managePodBudgets: true },
      healthCheck: { daemonHealth: { status: { interval: '1m0s' } } },
      ...spec,
    },
    status: {
      phase: conditions.at(-1)?.type,
      message: 'Configuring Ceph OSDs',
      conditions,
      ceph: {
        health: raised.length > 0 ? worst : 'HEALTH_OK',
        lastChecked: new Date(atMs).toISOString().replace(/\.\d+/, ''),
        ...(raised.length > 0 && { details: Object.fromEntries(details) }),
      },
    },
  }
}

export const osdLabels = (host: string, deviceClass = 'ssd') => ({
  app: 'rook-ceph-osd',
  rook_cluster: 'rook-ceph',
  'device-class': deviceClass,
  'topology-location-host': host,
  'topology-location-zone': host[0],
})

export const replicated = (size: number, failureDomain = 'host') => ({
  failureDomain,
  replicated: { size },
  erasureCoded: { dataChunks: 0, codingChunks: 0 },
})
