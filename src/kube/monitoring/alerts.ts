import { repairDuty, repairPart, stuckPart } from '../../state/store/heartbeats.ts'
import { certificateAlertDays, repairReasons } from './names.ts'

export interface AlertedCluster {
  name: string
  backupIntervalMs: number
}

/** Prometheus gets it as a rule, and agents evaluate the same expression for their notifications. */
export interface Alert {
  alert: string
  /** `critical` should page someone, `warning` can wait for the morning, and `info` needs no action. */
  severity: 'critical' | 'warning' | 'info'
  expr: string
  for: string
  summary: string
  /** A heading of docs/runbook.md. */
  section: string
  /** It is about Prometheus itself, so agents do not evaluate it. */
  needsPrometheus?: true
  /** Not every master takes backups, so an agent that reaches no other cannot tell. */
  needsPeers?: true
}

/** Allows for the backup's duration and for an agent's backup list being stale. */
const backupSlackSeconds = 15 * 60

/** A partitioned master sees fewer members than the others, so the rules use the best view. */
export function alertsOf({ name, backupIntervalMs }: AlertedCluster): Alert[] {
  const own = `cluster="${name}"`
  const etcd = `${own},job=~"etcd-main|etcd-events"`
  // A job is also down if Prometheus cannot reach the agents.
  const whileScraped = `and on () max(up{${own},job="holdfast"}) == 1`
  // A spare answers for every job, but runs none of the components.
  const onMasters = (jobs: string): string =>
    `up{${own},job=~"${jobs}"} unless on (instance) holdfast_spare{${own}}`
  const members = `max by (etcd) (holdfast_etcd_voters{${own}} + holdfast_etcd_learners{${own}})`
  const lacking = `max(${members} - max by (etcd) (holdfast_etcd_healthy_voters{${own}}))`
  const unready = `count(holdfast_apiserver_ready{${own}} == 0)`
  const down = (offset = ''): string => `max by (member) (holdfast_master_down{${own}}${offset})`
  // Restarts the alert's timer once all masters that were down are back, even if the next is down, as in an update.
  const recovered = `(${down(' offset 2m')} unless on () (${down(' offset 2m')} and ${down()}))`
  const stopped = (kinds: string): string =>
    `(count(sum by (instance) (holdfast_stopped_components{${own},kind=~"${kinds}"}) > 0) or vector(0))`
  const machinesOfSeatWithin = (range: string): string =>
    `count by (seat) (max_over_time(holdfast_seat_claimed_timestamp_seconds{${own}}[${range}]))`
  const backupSeconds = (2 * backupIntervalMs) / 1000 + backupSlackSeconds
  const backup = `max(max_over_time(holdfast_backup_timestamp_seconds{${own},etcd="main"}[${backupSeconds}s]))`
  const copy = `max(max_over_time(holdfast_backup_copy_timestamp_seconds{${own}}[${backupSeconds}s]))`
  const destination = `min(holdfast_backup_destination_timestamp_seconds{${own}})`
  const spares = `holdfast_spares_ready{${own}}`
  return [
    {
      alert: 'HoldfastQuorumLost',
      severity: 'critical',
      expr: `max(holdfast_etcd_margin{${own},etcd="main"}) < 0 or max(${onMasters('etcd-main')}) == 0 ${whileScraped}`,
      for: '1m',
      summary: 'etcd has lost quorum, so the API cannot accept writes.',
      section: 'the-api-server-is-unreachable',
    },
    {
      alert: 'HoldfastApiDown',
      severity: 'critical',
      expr: `max(holdfast_apiserver_ready{${own}}) == 0`,
      for: '1m',
      summary: 'No apiserver is ready.',
      section: 'the-api-server-is-unreachable',
    },
    {
      alert: 'HoldfastNotScraped',
      severity: 'critical',
      expr: `absent(up{${own},job="holdfast"} == 1)`,
      for: '3m',
      summary: 'Prometheus cannot scrape any master, so the other alerts cannot fire.',
      needsPrometheus: true,
      section: 'prometheus-cannot-scrape-the-masters',
    },
    {
      alert: 'HoldfastMasterNotScraped',
      severity: 'warning',
      expr: `up{${own},job="holdfast"} == 0 ${whileScraped}`,
      for: '15m',
      summary: 'The agent on {{ $labels.instance }} does not respond on port 10270.',
      section: 'prometheus-cannot-scrape-the-masters',
    },
    {
      alert: 'HoldfastMasterDown',
      severity: 'info',
      expr: `${lacking} > 0 or ${unready}`,
      for: '0s',
      summary: 'A master is down.',
      section: 'a-master-is-down',
    },
    {
      // A replacement can take less time than two scrapes, so the other gauges may never show it.
      alert: 'HoldfastMasterReplaced',
      severity: 'info',
      expr: `${machinesOfSeatWithin('10m')} > 1`,
      for: '0s',
      summary: 'A new machine has taken seat {{ $labels.seat }}.',
      section: 'a-master-is-down',
    },
    {
      // Only the master that led the failover knows of it. It outlasts the time for which planned work holds it back.
      alert: 'HoldfastFailover',
      severity: 'warning',
      expr: `time() - max by (node) (max_over_time(holdfast_failover_timestamp_seconds{${own}}[20m])) < 1200`,
      for: '0s',
      summary: 'A failover has made {{ $labels.node }} a master.',
      section: 'a-failover-happened-or-no-spare-is-ready',
    },
    {
      // Only the etcd leader counts spares. Its last count applies while there is no leader.
      alert: 'HoldfastNoSpare',
      severity: 'warning',
      expr: `(max(${spares}) or min(max_over_time(${spares}[10m]))) == 0`,
      for: '5m',
      summary: 'No spare is ready, so a failed master would not be replaced.',
      section: 'a-failover-happened-or-no-spare-is-ready',
    },
    {
      alert: 'HoldfastMasterStaysDown',
      severity: 'critical',
      expr: `(${lacking} > ${stopped('etcd')} or ${unready} > ${stopped('etcd|apiserver')}) unless on () ${recovered}`,
      for: '15m',
      summary: 'A master has been down for 15 minutes and was not stopped on purpose.',
      section: 'a-master-is-down',
    },
    {
      alert: 'HoldfastComponentStopped',
      severity: 'warning',
      expr: `sum by (instance) (holdfast_stopped_components{${own}}) > 0`,
      for: '1h',
      summary: 'A component on {{ $labels.instance }} has been stopped for an hour.',
      section: 'a-master-is-down',
    },
    {
      alert: 'HoldfastControllerDown',
      severity: 'critical',
      expr: `max by (job) (${onMasters('kube-controller-manager|kube-scheduler')}) == 0 ${whileScraped}`,
      for: '10m',
      summary: '{{ $labels.job }} is down on all masters.',
      section: 'a-machine-is-running-but-unhealthy',
    },
    {
      alert: 'HoldfastRepairsRepeat',
      severity: 'warning',
      expr: `sum(increase(holdfast_events_total{${own},reason=~"${repairReasons.join('|')}"}[1h])) > 3.5 or ${machinesOfSeatWithin('1h')} > 3`,
      for: '0s',
      summary: 'More than three repairs, or more than three machines in one seat, in the last hour.',
      section: 'machines-are-repaired-repeatedly',
    },
    {
      alert: 'HoldfastMachineStaysBroken',
      severity: 'warning',
      expr: `max by (part) (max_over_time(holdfast_agent_waiting{${own},part=~"${repairPart('.+')}|${repairDuty}"}[2m]))`,
      for: '30m',
      summary: 'Repairs have made no progress for half an hour ({{ $labels.part }}).',
      section: 'a-machine-is-running-but-unhealthy',
    },
    {
      alert: 'HoldfastAgentNeedsOperator',
      severity: 'warning',
      expr: `max by (instance, part) (holdfast_agent_waiting{${own},part=~"${stuckPart('.+')}"})`,
      for: '1m',
      summary:
        '{{ $labels.instance }} reports that an agent has given up, or has been paused for an hour ({{ $labels.part }}).',
      section: 'an-agent-has-given-up',
    },
    {
      // The smoke test runs every five minutes, so one or two failures do not fire this alert.
      alert: 'HoldfastTrialFails',
      severity: 'critical',
      expr: `max by (step) (holdfast_trial_result{${own},result="failed"})`,
      for: '15m',
      summary: 'The smoke test keeps failing at step {{ $labels.step }}, so workloads may be affected.',
      section: 'pods-fail-to-start-or-have-no-connectivity',
    },
    {
      alert: 'HoldfastTrialSkipped',
      severity: 'warning',
      expr: `max by (step) (holdfast_trial_result{${own},result="warning"})`,
      for: '1h',
      summary:
        'The smoke test has skipped step {{ $labels.step }} for an hour, so its failure would go unnoticed.',
      section: 'pods-fail-to-start-or-have-no-connectivity',
    },
    {
      alert: 'HoldfastBackupOld',
      severity: 'warning',
      expr: `absent(time() - ${backup} < ${backupSeconds})`,
      for: '15m',
      summary: 'At least two scheduled backups are missing.',
      section: 'backups-are-missing',
      needsPeers: true,
    },
    {
      // Until there is a copy, the time counts from when an agent first had the destination.
      alert: 'HoldfastOffSiteCopyLate',
      severity: 'warning',
      expr: `time() - (${copy} or ${destination}) > ${backupSeconds} and on () ${destination}`,
      for: '5m',
      summary: 'At least two scheduled backups have not reached the backup destination.',
      section: 'backups-are-missing',
      needsPeers: true,
    },
    {
      // A recent backup does not prove that its copy succeeded. The window spans a change of coordinating master.
      alert: 'HoldfastBackupFails',
      severity: 'warning',
      expr: `max(max_over_time(holdfast_agent_waiting{${own},part="backups"}[${backupIntervalMs / 1000}s]))`,
      for: `${backupSeconds}s`,
      summary: 'Scheduled backups, or copies to the backup destination, keep failing.',
      section: 'backups-are-missing',
    },
    {
      alert: 'HoldfastRecycleBinLarge',
      severity: 'warning',
      expr: `max(holdfast_recycle_bin_bytes{${own}}) > clamp_min(max(holdfast_bound_volume_bytes{${own}}), 100 * 2^30)`,
      for: '1h',
      summary: 'The recycle bin holds more than 100 GiB, and more than the volumes in use.',
      section: 'the-recycle-bin-is-large',
    },
    {
      alert: 'HoldfastCertificateExpires',
      severity: 'warning',
      expr: `min by (file) (holdfast_certificate_expiry_timestamp_seconds{${own}}) - time() < ${certificateAlertDays} * 86400`,
      for: '15m',
      summary: `{{ $labels.file }} expires within ${certificateAlertDays} days.`,
      section: 'certificates-are-expiring-or-have-expired',
    },
    {
      alert: 'HoldfastEtcdNearlyFull',
      severity: 'critical',
      expr: `max by (job) (etcd_mvcc_db_total_size_in_use_in_bytes{${etcd}} / etcd_server_quota_backend_bytes{${etcd}}) > 0.85`,
      for: '15m',
      summary: '{{ $labels.job }} is using more than 85% of its quota.',
      section: 'writes-fail-with-database-space-exceeded',
    },
    {
      alert: 'HoldfastEtcdDiskSlow',
      severity: 'warning',
      expr: `histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{${etcd}}[5m])) > 0.5`,
      for: '10m',
      summary: 'p99 WAL fsync latency of {{ $labels.job }} on {{ $labels.instance }} is above 500 ms.',
      section: 'writes-are-slow',
    },
    {
      alert: 'HoldfastEtcdDataDiffers',
      severity: 'critical',
      expr: `max by (part) (holdfast_agent_waiting{${own},part=~"data of etcd .+"})`,
      for: '1m',
      summary: 'etcd members are inconsistent ({{ $labels.part }}).',
      section: 'etcd-data-is-inconsistent-across-members',
    },
  ]
}

/** A Prometheus rule file. Pure. @param cluster `runbookUrl` is where docs/runbook.md can be read */
export const alertRules = (cluster: AlertedCluster & { runbookUrl: string }): object => ({
  groups: [
    {
      name: `holdfast-${cluster.name}`,
      rules: alertsOf(cluster).map(({ alert, expr, for: duration, severity, summary, section }) => ({
        alert,
        expr,
        for: duration,
        labels: { cluster: cluster.name, severity },
        annotations: { summary, runbook_url: `${cluster.runbookUrl}#${section}` },
      })),
    },
  ],
})
