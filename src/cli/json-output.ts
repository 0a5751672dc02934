/**
 * The shapes of all JSON output. They are a contract with users' scripts, so they are written out here, and a test
 * compares them with the types that commands print. `npm run reference` writes docs/reference/json.md from this file:
 * each block comment that begins with a heading becomes text, and the types below it are shown as they are.
 */
export interface JsonOutput {
  create: Plan
  'create cluster': Plan
  'create instancegroup': Plan
  'import kops': Plan
  replace: Plan
  'create --dry-run': Declaration[]
  'create cluster --dry-run': Declaration[]
  'import kops --dry-run': Declaration[]
  'get clusters': Declaration[]
  'update cluster': Plan
  'rolling-update cluster': Plan
  'upgrade cluster': Plan
  'scale cluster': Plan
  'host convert': Plan
  'host add': Plan
  'host reboot': Plan
  'host reset': Plan
  'host gone': Plan
  'host replace': Plan
  'delete cluster': Plan
  'delete instancegroup': Plan
  'delete instance': Plan
  'delete cluster --yes': Outcome
  'recover --yes': Outcome
  'get instancegroups': InstanceGroup[]
  'get machines': Machine[]
  'get volumes': Volume[]
  'recycle-bin list': RecycledVolume[]
  'recycle-bin empty': EmptiedBin
  events: ClusterEvent[]
  'get events': ClusterEvent[]
  'support-bundle': SupportBundle
  inspect: Inspection
  'validate cluster': Validation
  'host check': HostCheck
  'host diagnose': Diagnosis
  'host adopt': Adopted
  'host protect': Plan
  'host protect --yes': Protection
  'component status': Component[]
  'component stop': ChangedComponent[]
  'component start': ChangedComponent[]
  'component restart': ChangedComponent[]
  'drill kill-master': DrillReport
  'drill list': Drill[]
  'drill run': DrillRun
  'drill run --fleet': FleetDrillRun
  'drill stop': StoppedDrill
  demo: Demo
  'fleet create': FleetPlan
  'fleet update': FleetPlan
  'fleet apply': FleetPlan
  'fleet drain': FleetPlan
  'fleet undrain': FleetPlan
  'fleet upgrade': FleetUpgrade
  'fleet list': Fleet[]
  'fleet apps': App[]
  'fleet validate': FleetValidation
  'etcd status': Member[]
  'backup create': Backup[]
  'backup list': Backup[]
  'backup verify': VerifiedBackup
  'backup delete': DeletedBackup
  'backup list-keys': BackupKey[]
  'backup revoke-key': Plan
  'backup diff': BackupDiff
  'backup restore': BackupRestore
  'etcd defrag': Defragmented[]
  recover: Recovery
  'certs list': Certificate[]
  'assets list': Asset[]
  version: Versions
}

/*
## Errors

A command that fails prints a `Failure` instead. [Errors](errors.md) lists the codes. A failed check, a drill that exceeded a
limit, a damaged asset and a preview whose `Plan` has errors are results: the command prints its usual output, and its exit code is not 0.
*/

export type Failure = { error: ErrorData }
export type ErrorData = { code: string; message: string; remedy?: string; problems?: Problem[] }

type Problem = {
  severity: 'error' | 'warning'
  path: string // such as groups[2].zones
  message: string
  remedy?: string
  blocks?: 'update' // the cluster can be declared, but not created or changed
  deletes?: 'data' | 'settings' // the plan runs only with --delete-data
  file?: string
  line?: number // from 1
  column?: number
}

/*
## Progress

With `HOLDFAST_PROGRESS=json`, any command writes each event to standard error as one line of JSON. A failure ends with an `error`
event. Skip lines that are not JSON: they come from the start script, or from a program that the command runs, such as kubectl.
*/

export type Line = ProgressEvent | { type: 'error'; error: ErrorData }

type ProgressEvent =
  | { type: 'step-started'; id: string; title: string }
  | { type: 'step-progress'; id: string; detail: string } // replaces the step's previous detail
  | { type: 'step-finished'; id: string; detail?: string }
  | { type: 'step-failed'; id: string; error: string }
  | { type: 'note'; message: string }
  | { type: 'warning'; message: string }

/*
## Specs and plans

[The cluster spec reference](declaration.md) describes the fields of each `spec`.
*/

type Declaration = { cluster: Cluster; groups: InstanceGroup[] }
type Cluster = { apiVersion: string; kind: 'Cluster'; metadata: object; spec: object }
type InstanceGroup = { apiVersion: string; kind: 'InstanceGroup'; metadata: object; spec: object }

type Plan = {
  cluster: string
  // Not applied: declared, planned, deletion. Applied: done, or complete if it also waited for the checks.
  state: 'declared' | 'planned' | 'deletion' | 'done' | 'complete'
  steps: Step[]
  quorum?: Quorum[] // etcd after each step
  problems: Problem[]
  outdated?: { machine: string; differences: string[] }[] // machines that a rolling update would replace
  kept?: readonly KeptVolume[]
}

// `backup` was read back from the bucket, with the key in `keyFile` if that is set.
type Protection = Plan & { backup: Backup; keyFile?: string }

// A PVC's volume that `delete cluster` keeps. `id` is an EBS volume ID or a directory name.
type KeptVolume = { id: string; claim: string; reason: string }

// Each action has more fields of its own. install-chart, upgrade-chart and remove-chart have `namespace` and `release`.
type Step = { action: string; where: string; reason: string; beside?: true; [more: string]: unknown }
type Quorum = { voters: number; running: number; needed: number; mayLose: number; quorum: boolean }

// declared: deleted with --keep-volumes
type Outcome = {
  cluster: string
  state: 'gone' | 'declared' | 'recovered'
  stopped?: string[] // the components that a salvage has left stopped
  kept?: KeptVolume[]
}

/*
## Events

With `--follow`, `events` prints one `ClusterEvent` per line instead of a list. [Events](events.md) lists the reasons.
*/

type ClusterEvent = {
  at: string
  source: 'agent' | 'operator'
  machine?: string // the agent's machine, or the target of a command's step
  reason: string // such as SeatClaimed; a name that scripts can rely on
  severity: 'normal' | 'warning'
  message: string
}

type SupportBundle = { file: string; files: string[]; missing: string[] } // paths in the archive; what was not collected, and why

/*
## Machines and components
*/

type Machine = {
  id: string // also the name of its node
  group: string
  role: 'master' | 'node'
  zone: string
  address: string
  state: 'starting' | 'running' | 'stopped'
  bootedAt: string
  trouble?: string // why it is not running
  userData?: object // what it was created with; internal
  isSpare?: boolean // on existing hosts
  heartbeat?: { machine: string; at: string; seat?: string; waiting: Record<string, string> }
  differences?: string[] // from its group
  repair?: string // when it will be restarted or replaced, or why not
}

type Volume = { id: string; seat: string; etcd: Etcd; zone: string; sizeGib: number; attachedTo?: string }

type RecycledVolume = {
  name: string
  claim: string // NAMESPACE/NAME of its deleted PVC
  storageClass?: string
  capacity: string // such as 10Gi
  expiresAt?: string // missing if it stays, or while a restore has reserved it
  staysBecause?: string // why it does not expire
}

type EmptiedBin = {
  cluster: string
  state: 'planned' | 'done'
  volumes: RecycledVolume[]
  skipped: RecycledVolume[] // they stay, changed meanwhile, or are being restored
}

type Component = {
  machine: string
  component: string
  state: 'ready' | 'running' | 'stopped' | 'down' | 'unknown'
  ready: boolean
  why?: string // why it is not ready
  isStopped?: true // an operator stopped it
  pid?: number
  since?: string
  ms?: number // until it reached the desired state
  restarts?: number
  version?: string
  leads?: boolean // components with leader election
  certificateExpires?: string
  members?: number // etcd
  isLearner?: boolean
}

type ChangedComponent = {
  machine: string
  component: string
  state: 'stopped' | 'running' | 'ready' // running: an etcd member that waits for others that are still stopped
  afterMs: number
}

type Certificate = {
  machine: string
  path: string
  name: string
  issuer: string
  isCa: boolean
  expires: string
}

type Adopted = {
  cluster: string
  kubernetesVersion: string
  server: string
  nodes: { name: string; address: string; role: string; etcd?: 'voter' | 'learner' | 'unstarted' }[] // role: master or worker
}

/*
## Checks and drills
*/

type Validation = { cluster: string; ok: boolean; checks: Check[] }
type Check = {
  name: string
  title: string
  ok: boolean // false if it failed; without a note, true means that the title is true
  reason: string
  // warning: true, but at risk. not-checked: unknown. soon: not checked yet; commands that wait keep waiting
  note?: 'warning' | 'not-checked' | 'soon'
}
type HostCheck = { cluster: string; ok: boolean; problems: Problem[] }

type Diagnosis = {
  ok: boolean // the API is up, and there is no cause
  isApiUp: boolean
  causes: Cause[] // the first broken link comes first
  consequences: string[]
  nextBoot: Cause[] // what the next reboot would break
  etcdData: { host: string; folder: string; state: 'present' | 'damaged' | 'missing' | 'unknown' }[] // present data is not verified
  chain: { host: string; link: string; state: 'passes' | 'fails' | 'unknown'; evidence: string }[]
  checked: string[] // the chain's evidence alone
  changes: { host: string; ageSeconds: number; what: string }[] // newest first, on hosts where something fails
  facts: object // for bug reports; its fields may change
}
type Cause = {
  id: string // such as swap or unknown
  host: string
  link: string // host, runtime, kubelet, sandbox, a control plane component, or endpoint
  problem: string
  evidence: string[]
  fix: { advice: string; commands: string[]; cost: string } // commands that begin with holdfast run on the workstation
}

type DrillReport = {
  drill: string
  cluster: string
  machine: string // the target of the first fault
  seat?: string
  zone: string
  leaderBefore: string
  faultAt: string
  fullStrengthMs?: number // the slowest recovery, from the end of its fault; missing if the cluster did not heal in time
  missing?: string[] // what had not recovered by then
  milestones: { name: string; afterMs: number }[]
  cpuBusy: number // on your workstation, from 0 to 1
  faults: Fault[]
  pace: { ratePerSecond: number; capacityPerSecond: number } // create rate during the drill, and the peak before it
  verdict: Verdict // for the client that creates objects
  consistency?: Consistency // drill run only
  probe?: { url: string; verdict: Verdict }
  application?: { url: string; verdict: Verdict } // demo only; the URL replaces the master in lost and unread
  bounds: {
    longestGapMs?: number
    fullStrengthMs?: number
    detectMs?: number
    probeGapMs?: number
    failedFraction?: number
    failedOverall?: number
    probeFailedOverall?: number // from 0 to 1; the first is for the window
    failedAfterWindow?: number
  }
  judgement: { passed: boolean; reasons: string[] }
  seed?: number
  files?: { html: string; json: string }
}

type Fault = {
  drill: string
  title: string
  machines: string[]
  at: string
  lastedMs: number // 0 for a kill
  detectedMs?: number // missing if the cluster did not react
  fullStrengthMs?: number
  milestones: { name: string; afterMs: number }[]
  missing?: string[]
  stoppedEarly?: string // why
  isProbeDown?: boolean // the probe did not stabilize
}

type Consistency = {
  requests: Record<'new' | 'reused', { sent: number; failed: number }> // reads and updates, by kind of connection
  linearizable: 'yes' | 'no' | 'unknown'
  checkError?: string // why the checker gave no result; missing if there is no checker
  watches: { events: number; missed: string[]; outOfOrder: string[]; expired: number }
}

type Drill = {
  name: string
  summary: string
  target: string
  forMs?: number
  machines?: string[] // what it could target now
  refusal?: string
}
type DrillRun = {
  cluster: string
  passed: boolean
  reports: DrillReport[]
  skipped: { drill: string; reason: string }[]
}
type StoppedDrill = { cluster: string; drill?: string; machines: string[] } // no drill if none was running; with --fleet, cluster is then the fleet

// passed: nothing was lost and the cluster healed, even if a drill exceeded a limit
type Demo = {
  cluster: string
  passed: boolean
  upMs: number
  totalMs: number
  follower: DrillReport
  leader: DrillReport
  restore?: { url: string; entries: number; lost: number; restoreMs: number } // of the deleted application
}

// The window is the two seconds after the fault.
type Verdict = {
  sent: number
  sentSinceFault: number
  acknowledged: number
  failed: number
  failedBeforeFault: number
  failedWithinWindow: number
  failedAfterWindow: number
  failures: { afterFaultMs: number; reason: string }[]
  ambiguous: number // failed, but written
  longestGapMs: number // between two acknowledged writes
  recovered: boolean // a write succeeded after the fault
  latency?: { p50Ms: number; p95Ms: number; p99Ms: number }
  clientLatenessMs: number
  lost: { name: string; missingFrom: string[] }[]
  unread: { master: string; error: string }[] // masters whose data could not be checked
}

/*
## Inspections

[Inspect](../inspect.md) explains the checks. With `--print-role`, the output is a ClusterRole.
*/

type Inspection = {
  cluster: string
  at: string
  version: string
  distribution?: string
  // provider: a managed control plane. none: there is no such node, or --no-zones
  survives: Record<'worker' | 'master' | 'zone', Survives | 'provider' | 'none'>
  findings: Finding[]
  nodes: {
    name: string
    role: 'master' | 'worker'
    zone?: string
    ready: boolean
    runs: string[]
    survives: Survives
  }[]
  zones: { name: string; survives: Survives }[]
  // Absent with --no-applications. unseen: unreadable resources. skipped: the platform's namespaces
  applications?: {
    total: number
    atRisk: InspectedApplication[]
    unseen: string[]
    skipped?: string[]
    notes?: string[]
    dns?: string // the outlook for cluster DNS after the worst loss that stops it
  }
}
type Survives = 'yes' | 'no' | 'unknown'

type InspectedApplication = {
  name: string // NAMESPACE/NAME
  kind: string
  exposedBy: string[]
  down: boolean // no replica is ready now, or too few for its quorum
  accepted: boolean
  title: string
  evidence: string[]
  remedy: string
  commands: string[]
  outages: {
    loss: 'node' | 'zone'
    name: string
    remaining: number // ready replicas
    losesQuorum?: true
    comesBack: 'yes' | 'probably' | 'unknown' | 'after-fencing' | 'no'
    seconds?: number // until the replacement is created
    outlook: string
    accepted: boolean
  }[]
}

type Finding = {
  check: string
  severity: 'failure' | 'degraded' | 'warning' | 'unknown' | 'note'
  title: string
  evidence: string[]
  remedy: string
  nodes: string[] // those whose loss breaks it, or may break it if it is unknown
  zones: string[]
  down?: boolean // every loss is listed, because it already fails
  partOf?: string // the `check` of the finding that replaces it in the text and HTML reports
}

/*
## etcd and backups
*/

type Etcd = 'main' | 'events'

type FieldChange = { path: string; before?: unknown; after?: unknown } // in the snapshot, and in the cluster

type BackupDiff = {
  snapshot: string
  takenAt?: string // not set for a file
  namespace: string
  changes: { object: string; change: 'deleted' | 'changed' | 'added'; fields: FieldChange[] }[]
  unreadable: { type: string; reason: string; in: 'snapshot' | 'cluster' }[]
}

type BackupRestore = {
  snapshot: string
  takenAt?: string // not set for a file
  namespace: string
  done: boolean // false for a plan
  objects: RestoredObject[]
}

type RestoredObject = {
  object: string // such as deployment.apps/shop
  action: 'create' | 'overwrite' | 'keep' | 'skip'
  fields: FieldChange[]
  warnings: string[]
  error?: string // it was not restored, or did not become ready
  volume?: string // the existing PV that a PVC binds to
  readiness?: {
    ready: number // pods after the wait; 1 for a bound PVC
    desired: number
    required: number // at most as many as were ready in the backup
    reason?: string
  }
}

type Member = {
  etcd: Etcd
  seat: string
  id: string // hexadecimal
  url?: string // for clients; on hosts only
  state: 'leader' | 'follower' | 'learner' | 'silent' | 'stuck'
  machine?: string
  sizeBytes?: number
  quotaBytes: number
  revision?: number
  errors: string[] // alarms, such as NOSPACE
}

type Defragmented = { etcd: Etcd; machine: string; beforeBytes: number; afterBytes: number }

type Backup = {
  id: string
  cluster: string
  uuid: string // differs between clusters that had the same name, also after `restore`
  etcd: Etcd
  takenAt: string
  manual: boolean // `backups.retention` does not apply
  seat: string
  generation: number
  term: number
  index: number
  revision: number
  keys: number
  restoreMs: number // of the test restore that verified it
  sizeBytes: number
  sha256: string
  etcdVersion: string
  kubernetesVersion: string
  storageVersion?: string // the oldest etcd that can read it
  secretsKeys?: string[] // names of the keys that its Secrets may need
  retention?: { hourly: number; daily: number; weekly: number }
  encrypted?: { sizeBytes: number; sha256: string; secretsKey?: string; compression?: 'zstd' } // the stored file
  copiedTo?: string // the backup destination, if listing finds a copy there
  onlyAtDestination?: true
  copyError?: string // why `backup create` could not copy it to the destination
  damage?: string
  unchecked?: true // `backup list` found its snapshot in a bucket, but did not hash it
  onMaster?: string // only this master has it
}

type VerifiedBackup = {
  ok: boolean // false if it is intact, but older than --max-age
  ageSeconds: number
  backup: Backup
}

type DeletedBackup = {
  backup: Backup
  copies: { location: string; deleted: boolean; error?: string }[]
}

type BackupKey = {
  recipient: string // age1…
  own: boolean // it is this workstation's
  addedBy?: string
  revoked: boolean
  hosts: string[] // the masters and spares that encrypt backups to it
}

type Recovery = {
  cluster: string
  etcds: {
    etcd: string
    quorum: boolean
    voters: number
    answering: number
    copies: {
      kind: 'member' | 'set-aside' | 'backup'
      where: string
      generation: number
      term: number
      index: number
    }[]
    decision: 'nothing' | 'wait' | 'stop' | 'finish' | 'rebuild'
    reason: string
    from?: string // the copy that --yes would use
  }[]
  move?: string[] // the steps that follow a master to its new address
  salvage?: {
    exact: boolean
    reasons: string[] // why it is not
    objects: Record<string, number> // by kind
    doubts: {
      key: string
      doubt: 'may have been deleted' | 'may be garbled' | 'may be outdated' | 'is lost'
    }[]
    decoded?: number // missing if no scratch apiserver could run
    unchecked?: string[] // the kinds that it cannot read
  }
}

/*
## Fleets
*/

type Fleet = {
  name: string
  hub: string
  members: string[]
  drained: string[]
  downAfterMs: number
  apps: string[]
  kubeconfigs?: { member: string; path: string; context: string; server: string }[] // external clusters
  address?: string
  dns?: { zone: string; owner: string }
}

type FleetPlan = {
  fleet: string
  state: 'planned' | 'done'
  steps: { action: string; name: string; reason: string }[] // `name` is a cluster, an application or the fleet
  problems: Problem[]
}

type App = {
  name: string
  clusters: number | 'all'
  data?: string // data that would not follow it to another member
  pinnedTo?: readonly string[] // the hub does not move it away from these members
  copies: { member: string; serves: boolean; why: string }[]
  addresses: { service: string; port: number; address: string }[]
  faults: string[] // empty if it runs as declared
}

type FleetValidation = {
  fleet: string
  ok: boolean
  margin: number // how many more members it can lose
  checks: Check[]
}

type FleetUpgrade = {
  fleet: string
  kubernetesVersion: string
  state: 'planned' | 'complete'
  steps: { action: string; name: string; reason: string }[] // `name` is the cluster that the step acts on
  clusters: { cluster: string; steps: readonly Pick<Step, 'action' | 'where' | 'reason'>[] }[] // the plan of each upgrade-cluster
  problems: Problem[] // warnings, such as a member that is skipped
}

// drill run kill-cluster
type FleetDrillRun = {
  cluster: string
  passed: boolean
  reports: FleetDrillReport[]
  skipped: DrillRun['skipped']
}

type FleetDrillReport = {
  drill: string
  fleet: string
  cluster: string // the targeted member cluster
  machines: string[]
  faultAt: string
  lastedMs: number
  stoppedEarly?: string // why
  fullStrengthMs?: number // after the fault ended; missing if the fleet did not recover in time
  missing?: string[] // what had not recovered by then
  cpuBusy: number
  apps: {
    name: string
    hadToMove: boolean
    waited?: boolean // it is pinned to the member, and only had to come back with it
    leftBehind?: string // the data that it failed over without
    servedOn: string[] // other members, during the fault
    servedElsewhereMs?: number // after the fault began; 0 if it ran there already, missing if it never did
    addresses: {
      address: string
      measured?: {
        protocol: 'greeting' | 'tls' | 'http'
        verdict: Verdict // a request has failed if both attempts have
        retried: number
        duringReturn: { sent: number; failed: number }
      }
    }[]
  }[]
  probe?: { url: string; verdict: Verdict }
  bounds: {
    longestGapMs: number
    moveGapMs: number
    fullStrengthMs: number
    probeGapMs?: number
    returnFailed: number
    failedOverall?: number
    probeFailedOverall?: number // from 0 to 1
  }
  survived: boolean // it passed, or only exceeded a limit
  judgement: { passed: boolean; reasons: string[] }
  seed?: number
  files?: { html: string; json: string }
}

/*
## Assets and versions
*/

type Asset = {
  name: string
  version: string
  present: boolean
  damage?: string
  unseen?: string // why its files could not be checked
  source?: 'bundle' | 'official' | 'built'
  bytes?: number
  path?: string
}

type Versions = {
  holdfast: string
  kubernetes: readonly string[] // can also be built from source
  kubernetesMinors: readonly string[] // any patch of these can be downloaded
  node: string
}
