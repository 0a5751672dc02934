import type { Backoff } from '../../core/repair/attempts.ts'

/**
 * Everything that an agent stops, restarts, moves, deletes or rewrites without an operator. It generates
 * docs/reference/actions.md, and test/agent/actions/table.test.ts finds code that is missing here.
 */

export interface Action {
  /** Completes "The agent would …". */
  does: string
  /** `seats` are local and AWS clusters. Default: both. */
  only?: 'hosts' | 'seats'
  trigger: string
  undo: string
}

export interface LimitedAction extends Action, Backoff {
  /** On a working master, it needs the disruption lock. */
  isDisruptive?: true
}

const minuteMs = 60_000
const stableMs = 10 * minuteMs
const nothingReplaced = 'Nothing is replaced'

/** `gate.attempt` limits these. */
export const limitedActions = {
  'restart-kubelet': {
    does: 'restart kubelet',
    only: 'hosts',
    trigger:
      'For half of `repair.after`, it is stopped or hangs, or does not run a component because it rejected the pod or missed a new manifest. Its runtime responds, and etcd has its data',
    undo: nothingReplaced,
    backoffMs: minuteMs,
    stableMs,
  },
  'restart-apiserver': {
    does: 'kill the apiserver',
    only: 'hosts',
    trigger:
      'It listens on loopback, and has failed its probes there for as long as its manifest allows. Its etcd member serves',
    undo: 'kubelet starts it again',
    backoffMs: 2 * minuteMs,
    stableMs,
  },
  'end-backoff': {
    does: "remove the apiserver's exited containers",
    only: 'hosts',
    trigger: 'It has exited, and its etcd member serves again after an outage in the last minute',
    undo: 'kubelet starts it again. With containerd and CRI-O, its logs remain in `/var/log/pods`',
    backoffMs: 10_000,
    stableMs: 20_000,
  },
  'restart-member': {
    does: 'restart the etcd member',
    only: 'seats',
    trigger: 'It has stalled while the others have quorum',
    undo: nothingReplaced,
    backoffMs: 30_000,
    stableMs,
  },
  'renew-certificates': {
    does: "renew the master's certificates",
    trigger:
      'They are old, not valid yet, or do not match their keys. Their CA is valid and has its key, and the clock has not just jumped',
    undo: 'The previous files return if kubeadm fails. On hosts they are kept, and also return if a component fails with the new ones. Certificates from a clock that was ahead are replaced once it is right',
    backoffMs: minuteMs,
    stableMs: minuteMs,
    isDisruptive: true,
  },
  'renew-kubelet': {
    does: "replace kubelet's certificate",
    trigger:
      'On a local or AWS worker, it has expired or is missing, and the masters have signed a new one. On a host with the CA key, it is missing, and kubelet keeps exiting',
    undo: 'The previous file is kept',
    backoffMs: minuteMs,
    stableMs,
  },
  'restore-admin-role': {
    does: 'recreate the ClusterRole cluster-admin',
    only: 'hosts',
    trigger: 'The apiserver reports it as missing, and this master has the CA key',
    undo: nothingReplaced,
    backoffMs: 30_000,
    stableMs: 30_000,
  },
  'register-node': {
    does: 'restart kubelet to register its Node',
    trigger: 'The Node is missing, and the API would accept it',
    undo: nothingReplaced,
    backoffMs: 30_000,
    stableMs: 30_000,
  },
  'restart-kube-proxy': {
    does: 'restart kube-proxy',
    trigger: 'It had nftables rules, and they are gone',
    undo: 'kubelet starts it again',
    backoffMs: 15_000,
    stableMs,
  },
  'restart-workloads': {
    does: 'restart holdfast-workloads',
    trigger: 'It has not responded for a minute',
    undo: nothingReplaced,
    backoffMs: minuteMs,
    stableMs: minuteMs,
  },
  'defragment-etcd': {
    does: 'defragment etcd',
    trigger:
      'Half of a database is unused and all members are up, or etcd is full. The disk has space for a copy',
    undo: 'None. A full etcd is compacted first, which drops old revisions but no object',
    backoffMs: minuteMs,
    stableMs,
    isDisruptive: true,
  },
  'move-leader': {
    does: 'transfer etcd leadership',
    trigger: "The leader's disk is slow, and another voter's is four times as fast",
    undo: nothingReplaced,
    backoffMs: minuteMs,
    stableMs,
  },
  'spread-dns': {
    does: 'evict a CoreDNS pod',
    only: 'hosts',
    trigger: 'All of them share a node, and the cluster has grown',
    undo: 'Its Deployment starts another',
    backoffMs: minuteMs,
    stableMs: 0,
  },
} as const satisfies Record<string, LimitedAction>

export interface RuledAction extends Action {
  limit: string
}

/** These follow their own rules, and ask `gate.permits` first. */
export const ruledActions = {
  'fail-over': {
    does: "change etcd's members",
    only: 'hosts',
    trigger: 'A master has failed or lost its data',
    limit: '[The failover rules](healing.md#failover-safeguards)',
    undo: 'A master that returns becomes the spare',
  },
  'change-role': {
    does: "change this host's role",
    only: 'hosts',
    trigger: "etcd's member list has gained or lost this host",
    limit: '[The failover rules](healing.md#failover-safeguards)',
    undo: 'The host keeps its manifests and its old data',
  },
  'fence-host': {
    does: 'fence a host',
    only: 'hosts',
    trigger: 'It is unreachable',
    limit: '[The fencing rules](healing.md#fencing-safeguards)',
    undo: 'It is powered on, and its taint is removed. That also happens in a dry run',
  },
  'close-api-port': {
    does: "close the apiserver's port",
    only: 'hosts',
    trigger: 'A master or spare has an apiserver, but its etcd is [not a voter](healing.md#stray-apiservers)',
    limit: 'None',
    undo: 'The port opens once that has changed',
  },
  'hurry-kubelet': {
    does: "refuse root's connections to kubelet's apiserver",
    only: 'hosts',
    trigger: 'The API is down, and kubelet has not started etcd since the agent started',
    limit: 'Four seconds at a time, during one minute',
    undo: 'The rule expires',
  },
  'repair-machine': {
    does: 'restart or replace a machine',
    only: 'seats',
    trigger: 'It stays unhealthy',
    limit: '[The repair rules](repair.md)',
    undo: "A master's volumes move to its replacement",
  },
} as const satisfies Record<string, RuledAction>

/** These maintain what Holdfast itself set up, so they continue in a dry run. Their code has an `@action` tag. */
export const maintenanceActions = {
  'guard-etcd': {
    does: 'move the etcd manifest aside',
    only: 'hosts',
    trigger: 'kubelet starts, and the data is missing',
    limit: 'Once per start',
    undo: "It returns once the disk is mounted and has this cluster's log",
  },
  'boot-machine': {
    does: 'configure and start the components, or stop them',
    only: 'seats',
    trigger: 'The machine boots or is terminated, or an operator asks for it',
    limit: 'Once each time',
    undo: 'The files are generated from the state store',
  },
  'join-etcd': {
    does: "start or replace its seat's etcd members",
    only: 'seats',
    trigger: 'The seat has no member, or its data is lost, corrupt or outdated',
    limit: 'One learner at a time, and only with quorum',
    undo: 'Old data is kept on the volume',
  },
  'remove-dead-nodes': {
    does: "delete a machine's Node, pods, attachments and records, and give its replacement your labels and taints",
    only: 'seats',
    trigger: 'The cloud confirms that the machine is gone',
    limit: 'Once per machine',
    undo: 'None',
  },
  'keep-network': {
    does: "restore Holdfast's routes, firewall rules, host names and load balancer",
    trigger:
      'They differ from what the cluster needs. After a new pod CIDR, this restarts pods in the old one',
    limit: 'None',
    undo: 'They follow the cluster. The local redirect is off while the apiserver has `--bind-address`',
  },
  'keep-objects': {
    does: 'reconcile add-ons, volumes, tokens and taints',
    trigger:
      'They differ from [the spec](installed.md), or a volume expires in [the recycle bin](recycle-bin.md)',
    limit: 'Only objects that Holdfast manages',
    undo: 'They follow the spec',
  },
  'keep-files': {
    does: "rewrite Holdfast's own files, and restart itself",
    trigger: 'Its status, role or spec has changed, or apiserver.crt has lost its cross-signed certificates',
    limit: 'None',
    undo: 'They follow the cluster',
  },
  'keep-images': {
    does: "pull and pin a spare's images",
    only: 'hosts',
    trigger: 'The spare lacks an image of its manifests or of kube-vip, or the kubelet could delete one',
    limit: 'Every 30 seconds',
    undo: 'The pins are removed when it no longer needs them',
  },
  'prune-backups': {
    does: 'delete old backups and test pods',
    trigger: 'They have [expired](backups.md), or the disk is full',
    limit: 'Manual backups and the newest one stay',
    undo: 'None',
  },
} as const satisfies Record<string, RuledAction>
