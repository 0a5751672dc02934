/** The exit codes of all commands, documented in docs/reference/errors.md. */
export const exitCodes = {
  ok: 0,
  failed: 1,
  badInput: 2,
  notReady: 3,
  conflict: 4,
  unknown: 5,
  interrupted: 130,
} as const

const { badInput, notReady, conflict, interrupted } = exitCodes

/** A code without an exit code of its own exits with 1. */
type Entry = string | readonly [exitCode: number, meaning: string]

/** Every code of a HoldfastError, by topic. `npm run reference` writes docs/reference/errors.md from this table. */
export const errorCodes = {
  Input: {
    'invalid-input': [badInput, 'invalid flags or file; all problems are listed, with line and column'],
    'not-confirmed': [badInput, 'the command cannot ask, because there is no terminal; add `--yes`'],
    'file-unreadable': [badInput, 'a file does not exist or cannot be read'],
    'output-failed': 'standard output or a file could not be written completely, for example on a full disk',
    'editor-failed': 'the editor could not be started or failed; your edits are kept',
    'archive-unreadable': [badInput, 'an image archive does not exist, is empty, or cannot be read'],
    'image-not-found': [badInput, 'no such file, and no such image in docker, podman or containerd'],
    'image-without-name': [badInput, 'the image in the archive has no name; add `--tag`'],
    'cluster-not-found': [badInput, 'the cluster does not exist'],
    'group-not-found': [badInput, 'the cluster has no such instance group'],
    'machine-not-found': [badInput, 'the machine does not exist'],
    'copy-not-found': [badInput, '`recover --from` matches no copy of the etcd data'],
    'backup-not-found': [badInput, 'the backup does not exist'],
    'component-unknown': [badInput, 'unknown component; the message lists the valid ones'],
    'component-needed':
      'etcd quorum or the last apiserver depends on this component; `--force` stops it anyway',
    'component-not-changed':
      'a component did not stop or become ready in time, or a copy of its manifest would keep it running',
    'cloud-not-there': [badInput, 'this cloud does not support the operation yet'],
    'kubernetes-version-unsupported': [badInput, 'Holdfast does not support this version'],
    'name-invalid': 'the name cannot be used on the local cloud',
    'path-not-usable': [badInput, '`HOLDFAST_HOME` or `HOLDFAST_CACHE` is not a usable directory'],
  },
  Clusters: {
    'cluster-exists': [conflict, 'a cluster with this name already exists'],
    'aws-discovery-private':
      "the cluster's public keys in the [discovery store](aws-service-accounts.md) are not publicly readable",
    'aws-stack-failed':
      "CloudFormation could not deploy or delete the cluster's stack; the message gives the first failure",
    'aws-stack-not-ours': [
      badInput,
      'the stack was deployed with `cdk deploy`, so only the CDK can delete it',
    ],
    'aws-subnet-missing': [badInput, 'the specified VPC has no suitable subnet in a zone'],
    'notification-failed':
      'no master could try to send a test message; the message gives the reason for each',
    'self-test-not-confirmed': [badInput, '[`aws self-test`](aws-self-test.md) costs money; add `--yes`'],
    'self-test-failed': 'a step of `aws self-test` failed; its cluster was deleted',
    'cluster-not-made': [notReady, 'the cluster is declared but has not been created yet'],
    'cluster-deleted': [conflict, 'the cluster was deleted while a command was waiting for it'],
    'cluster-not-ready': [notReady, '`up` timed out; the message gives the last reason'],
    regression: [
      notReady,
      'something that [worked before a change](comparison.md), or in restored data, does not work',
    ],
    'chart-failed':
      "a [chart](charts.md) could not be installed, upgraded or removed; the message includes Helm's error",
    'checks-not-passed': [notReady, '`validate --wait` timed out'],
    'cluster-incomplete': [
      notReady,
      'a replacement stopped because a new machine is unhealthy or etcd would lose quorum, `host reboot` stopped because another host is down, or a restore could not finish after it had put the data in place',
    ],
    'storage-degraded': [
      notReady,
      "a node was not taken down, because [Ceph's data is degraded](charts.md#changes-wait-for-ceph) or its state is unknown",
    ],
    'drain-not-finished': 'pods cannot be evicted; the message identifies the disruption budget or webhook',
    'member-not-removed': 'a master could not be removed from etcd',
    'not-defragmented': 'an etcd member is not responding',
    'leader-not-moved': 'this master cannot become the etcd leader right now',
    'declaration-conflict': [conflict, 'the cluster spec was modified concurrently'],
    'delete-incomplete': 'the deletion left resources behind; rerun it',
    'spec-diverged': [
      conflict,
      'existing hosts have a cluster spec that conflicts with another copy; see `host sync`',
    ],
    'lock-lost': [conflict, 'the command lost its lock on existing hosts, and stopped before its next step'],
    'operation-busy': [conflict, 'another command is still running on this cluster'],
    interrupted: [interrupted, 'the command was interrupted; rerun it to resume'],
    unexpected: 'a bug in Holdfast; `HOLDFAST_DEBUG=1` shows where',
    'image-not-imported': 'a machine failed to import the image',
    'deletion-unfinished': [badInput, 'a deletion was interrupted; only `delete` can continue'],
    'other-home': [badInput, 'the machines belong to another `HOLDFAST_HOME`'],
    'other-store': [badInput, 'the machines belong to a cluster in another state store'],
    'no-machine-runs': 'the cluster has no running machines',
    'kube-api': 'the Kubernetes API rejected a request or did not respond',
    'host-command-failed': 'a command on a machine failed',
    'cluster-not-supported': [
      badInput,
      'the command does not support this cluster, for example because it was not built with kubeadm or has [external etcd](external-etcd.md)',
    ],
    'not-on-hosts': [
      badInput,
      "the command is for clusters on existing hosts, but Holdfast created this cluster's machines",
    ],
    'hosts-not-ours': [
      badInput,
      'Holdfast did not create these hosts and deletes nothing there; see `host release`',
    ],
    'settings-failed':
      'declared settings are [not in effect](settings.md#how-settings-are-read-back), or an existing host failed with them and [rolled them back](hosts.md#settings)',
    'node-not-back': 'a node on an existing host did not become ready after its upgrade or reboot',
    'patch-failed':
      'the [patch](rebooting.md#patches) of `host reboot` failed or replaced kubelet, so the host was not rebooted',
    'host-answers': [badInput, '`host gone` is for lost hosts, but this one is reachable'],
    'host-needed': [badInput, 'the host is a master, and no worker can replace it'],
    'no-master': 'no master of a cluster on existing hosts is reachable and ready',
    'balancer-not-ready': 'the load balancer of a cluster on existing hosts does not route to its API',
    'agent-not-installed': 'the agent is not running on an existing host',
    'certificates-not-renewed':
      'a CA key is missing, the clock is wrong, or a component failed with the new certificates',
    'certificates-expired': [
      badInput,
      '`host adopt` finds no etcd for a master whose certificates have expired',
    ],
    'nothing-to-undo': [badInput, 'there is no record of a conversion'],
    'host-unreachable': 'a host is unreachable over SSH, or the connection was lost',
    'host-login-failed': 'a host rejected the SSH login, or `sudo` requires a password',
    'host-key-unknown': 'the SSH host key is not known yet; see `--accept-new-host-keys`',
    'host-key-changed': 'the SSH host key does not match the known key',
    'secrets-key-damaged': 'the encryption key in the state store is corrupt',
    'pki-damaged': 'a CA in the state store is corrupt',
  },
  'Backups and recovery': {
    'quorum-exists': [badInput, '`recover` is not needed: etcd has quorum'],
    'masters-silent': [conflict, 'unreachable masters could keep running with the old data; see `--gone`'],
    'nothing-left': 'no etcd data or backup is left to recover from, or you must choose one with `--from`',
    'salvage-inexact':
      "etcd's only data is damaged, and `recover` needs `--accept-loss` for what it could salvage",
    'recovery-outdated': 'a master or new writes appeared while `recover` ran; run it again',
    'disk-not-mounted': "a host's etcd disk is not mounted, so its data can be neither read nor replaced",
    'member-not-rebuilt': 'a master cannot use its etcd volume',
    'etcd-copy-broken': 'a copy of the etcd data is unusable; try another one',
    'backup-not-taken': 'the backup failed; the message gives the reason',
    'backup-too-new': [badInput, 'the backup needs a newer etcd than a master has'],
    'backup-incompatible': [
      badInput,
      'the cluster, as it is configured, could not read or serve the backup; the message says why',
    ],
    'backup-damaged': 'the backup is corrupt or fails its checksum; use another one',
    'backup-exists': 'a backup with this name already exists',
    'backup-key-missing': [
      badInput,
      'the private backup key is not in `HOLDFAST_HOME` or the specified file',
    ],
    'backup-key-wrong': [badInput, 'the backup is encrypted to another key, or the file contains no key'],
    'snapshot-unusable': [
      badInput,
      'the file is not a complete etcd snapshot of a Kubernetes cluster, or its Kubernetes version is too new',
    ],
    'snapshot-not-opened':
      'the scratch servers for a snapshot failed to start, a master has too little disk space, or a file needs `--on` because this is not Linux',
    'other-cluster': [
      badInput,
      'the snapshot was not taken from the live cluster; `--other-cluster` allows that',
    ],
    'object-not-found': [badInput, 'the snapshot has no such namespace or object'],
    'objects-unreadable': 'objects that a restore needs cannot be read, often because a key is missing',
    'namespace-terminating': 'the namespace is being deleted, in the cluster or in the snapshot',
    'backups-full': 'the disk or the backup destination is full',
    'backup-denied': 'only masters can add and list backups',
    'backups-unavailable':
      'the bucket or backup destination is unreachable, rejects requests, or is not mounted',
  },
  kubeconfig: {
    'kubeconfig-broken': 'the file is not a valid kubeconfig; it was not changed',
    'kubeconfig-not-writable': 'the file cannot be written',
    'kubeconfig-locked': 'another process is modifying the file',
    'kubeconfig-unusable': 'the kubeconfig is missing something needed to connect',
  },
  'State store': {
    'store-url-invalid': [badInput, '`--state` is not a valid URL'],
    'store-unavailable': 'the state store cannot be read or written; clusters keep running',
    'store-conflict': [conflict, 'the same key was modified concurrently'],
    'store-corrupt': 'a file in the state store is corrupt',
    'record-broken':
      'a record in the state store, on a volume or in the local cloud is missing fields or is not JSON; the local cloud skips that cluster',
    'format-too-new':
      'a newer Holdfast release wrote this data or started this agent or process; use that release',
    'store-denied': 'a machine requested something it is not allowed to access',
    'store-key-invalid': 'the name cannot be used as a key',
    'aws-credentials-missing': [
      badInput,
      'no AWS credentials were found, or a profile got no valid MFA code',
    ],
  },
  'This host': {
    'not-permitted': [badInput, 'a file belongs to another user; use `sudo` if it belongs to root'],
    'caller-unknown': [badInput, 'the home directory of the user who ran `sudo` is unknown'],
    'host-packages-missing': 'packages are missing and cannot be installed',
    'cgroup-not-usable': "the container's cgroup controllers cannot be delegated to machines",
    'architecture-unsupported': 'this CPU architecture is not supported',
    'lock-timeout': 'another process has held a lock on this host for too long',
    'range-overlap': 'the network CIDR overlaps a route on this host',
    'network-full': 'no free network or address is left',
  },
  Assets: {
    'assets-missing': 'an asset that machines are built from is missing',
    'asset-damaged': 'a cached file is corrupt',
    'asset-command-failed': 'a build step failed',
    'asset-command-missing': 'a required build tool is not installed',
    'agent-not-bundled': 'the agent could not be built',
    'bundle-unreadable': [badInput, 'the bundle does not exist or is not a bundle'],
    'bundle-damaged': 'the bundle does not match its checksums',
    'checksum-mismatch': 'a download does not match its checksum; it was not used',
    'download-failed': 'a download failed',
    'download-refused': 'the server does not have this file',
    'containerd-not-started': 'containerd did not start while importing images',
  },
  'Local cloud': {
    'cloud-unavailable': 'the local cloud process is not responding; rerun the command',
    'local-cloud-not-started': 'the local cloud process did not start in time',
    'local-cloud-not-stopped': 'the local cloud process did not exit',
    'local-cloud-failed': 'a bug in the local cloud',
    'bad-request': 'the local cloud received a malformed request',
    'no-such-call': 'the local cloud does not support this request',
    'repair-denied': "only the cluster's masters may ask the local cloud to restart or terminate a machine",
    'request-too-large': 'the local cloud received too much data',
    'process-not-started': 'a process could not be started',
    'network-missing': "the cluster's network does not exist yet",
    'network-differs': 'a different network with this name exists',
    'network-in-use': 'machines still use the network',
    'endpoint-missing': "the cluster's endpoint does not exist yet",
    'endpoint-differs': 'a different endpoint exists',
    'group-differs': 'a different group with this name exists',
    'machine-missing': 'the machine no longer exists',
    'machine-not-started': 'the machine did not start; the message includes its last output',
    'machine-not-running': 'the machine is not running',
    'machine-not-rebooted': 'the machine did not come back after a reboot',
    'machine-alive': 'the machine should have terminated but is still running',
    'machine-not-dead': "the machine's termination could not be confirmed",
    'machine-not-gone': 'the deletion left machines behind',
    'machine-going': 'the machine is terminating and cannot attach volumes',
    'folder-busy': 'a directory cannot be deleted because it contains a mount',
    'agent-checksum': 'the agent does not match its checksum',
    'identity-missing': 'a machine cannot read its identity',
    'haproxy-missing': 'HAProxy was not found',
    'balancer-not-started': 'HAProxy did not start',
    'balancer-not-running': 'HAProxy is not running',
    'balancer-not-stopped': 'HAProxy did not exit',
    'balancer-refused': 'HAProxy rejected a command',
  },
  AWS: {
    'aws-refused': 'AWS rejected a request; the message gives the reason',
    'metadata-unavailable': 'a machine cannot read its instance metadata',
  },
  Volumes: {
    'volume-missing': 'the volume or its data does not exist',
    'volume-busy': 'the volume is in use by another machine',
    'volume-denied': 'only masters can use volumes',
    'volume-foreign': 'the volume holds unrelated data; Holdfast does not touch it',
    'volume-unreadable': "the volume's content cannot be identified; Holdfast does not touch it",
    'volume-ambiguous': 'a seat has several volumes and no record of which one to use',
    'volume-size-unknown': 'the size of a new volume is unknown',
    'volume-withheld': 'a drill or test is withholding the volume',
    'zone-mismatch': 'the volume and the machine are in different zones',
  },
  "Machines' agent": {
    'listing-incomplete': "the cloud's list of machines is incomplete",
    'apiserver-not-ready': "the machine's apiserver did not become ready",
    'static-pod-not-ended': 'a component is still running after its manifest was removed',
    'join-token-missing': 'a worker is waiting for its join token',
    'kubelet-not-renewed': 'a kubelet got no certificate from the new CA; rerun the command to resume',
    'agent-too-old': "a machine's agent does not support this; replace the machine with a rolling update",
    'machine-not-following': 'a machine did not pick up the new CAs or keys; rerun the command to resume',
  },
  Drills: {
    'demo-of-another-cluster': [
      badInput,
      '`demo` would kill masters of an existing cluster; add `--yes` to allow it',
    ],
    'demo-application-not-ready': [
      notReady,
      'the demo application did not respond within three minutes; no master was killed',
    ],
    'demo-failed':
      'the cluster lost a write or did not heal after the first kill, so no second master was killed; or the application was not restored',
    'drill-refused':
      'the fault could break quorum or lose data, the fleet cannot tolerate losing a cluster, or the fault is not possible here; nothing was changed',
    'drill-not-confirmed': [badInput, 'the cluster is not local; add `--yes`'],
    'fault-failed': 'a machine failed to inject or revert a fault; run `drill stop`',
    'drill-no-victim': 'no machine or member is eligible as a target',
    'drill-not-steady': "writes, a fleet's address or the probe failed even before the fault",
    'drill-stopped': [interrupted, 'the drill was stopped, and has no result'],
    'drill-namespace-left': "the drill's namespace could not be deleted",
    'volumes-not-lost': 'the new machine started before the volumes could be deleted',
    'workload-no-namespace': "the drill's namespace could not be created",
  },
  'Errors from etcd': {
    'etcd-unhealthy-cluster': 'the membership change would break quorum, or a member is new or not connected',
    'etcd-learner-not-ready': 'the learner has not caught up with the leader',
    'etcd-member-not-found': 'the member does not exist',
    'etcd-member-not-learner': 'the member is already a voter',
    'etcd-member-exists': 'a member has this ID or peer URL',
    'etcd-too-many-learners': 'the cluster already has a learner',
    'etcd-not-leader': 'only the leader can serve this request',
    'etcd-no-leader': 'the member has no leader',
    'etcd-no-space': 'the database has reached its quota',
    'etcd-corrupt': 'a CORRUPT alarm is active',
    'etcd-compacted': 'the revision has been compacted',
    'etcd-not-supported-for-learner': 'a learner cannot serve this request',
    'etcd-timeout': 'the request timed out or the connection broke, so it may or may not have been applied',
    'etcd-unreachable': 'no member is reachable, so the request was not applied',
    'etcd-other': 'any other error; the message comes from etcd',
  },
  Fleets: {
    'fleet-not-found': [badInput, 'the fleet does not exist'],
    'fleet-exists': [conflict, 'a fleet with this name already exists with different clusters'],
    'fleet-upgrade-stopped':
      'a step of `fleet upgrade` failed; the message gives the cluster and the cause. Fix it, then rerun the command',
    'fleet-not-ready': [
      notReady,
      'an application did not start serving in time, the hub is making no progress, or a required cluster is unreachable',
    ],
  },
} satisfies Record<string, Record<string, Entry>>

type KeysOfEach<T> = T extends unknown ? keyof T : never
export type ErrorCode = KeysOfEach<(typeof errorCodes)[keyof typeof errorCodes]>

export function defaultExitCode(code: string): number {
  const topics: Record<string, Entry>[] = Object.values(errorCodes)
  const entry = topics.find((codes) => Object.hasOwn(codes, code))?.[code]
  return typeof entry === 'object' ? entry[0] : exitCodes.failed
}
