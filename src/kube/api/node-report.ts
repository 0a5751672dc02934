import { tryCall } from '../../base/errors.ts'
import { type RecordOf, structFormat } from '../../base/format.ts'
import { boolean, listOf, optional, string, struct } from '../../base/shape.ts'

/**
 * Holds what a node's agent observes and the API does not show. An annotation needs no additional permission: a
 * kubelet may write its own Node, and `inspect` lists Nodes anyway. See docs/reference/agent-reports.md.
 */
export const reportAnnotation = 'holdfast.dev/observed'

/** Only masters serve metrics, so they look for the other nodes whose agent needs an operator. */
export const stuckLabel = 'holdfast.dev/agent-stuck'

/** The same for a kubelet's certificate that expires within `certificateAlertDays`. Its value is that time, in Unix seconds. */
export const certificateLabel = 'holdfast.dev/kubelet-certificate-expires'

/** A field is missing if it does not apply, or could not be observed. */
export const reportFormat = structFormat({
  at: string,
  /** The ID of the local member, and those of all voters according to a quorum. */
  etcd: optional(struct({ member: string, voters: listOf(string) })),
  /** The host in kubelet's kubeconfig. */
  kubeletHost: optional(string),
  /** The control plane endpoint in /etc/hosts, and whether this host has that address. */
  endpoint: optional(struct({ name: string, address: string, isLocal: boolean })),
  /** The apiservers that the local HAProxy forwards to. */
  backends: optional(listOf(string)),
  /** The running keepalived (`vip`) or `nginx`, with its peers or backends. */
  gateway: optional(struct({ kind: string, address: string, masters: listOf(string) })),
  /** On a healthy worker: the address in its agent's settings, and a checksum of the rest of its configuration. */
  config: optional(struct({ address: string, sha256: string })),
})

export type NodeReport = RecordOf<typeof reportFormat>
export type Observations = Omit<NodeReport, 'at'>

/** Every Node watcher receives each write, so workers renew no more often than kubelet posts an unchanged status. */
export const renewAfterMs = ({ etcd }: Observations): number => (etcd ? 60_000 : 300_000)

/** A report from the future shows a wrong clock, so its age is unknown. */
export const isFresh = (report: NodeReport, nowMs: number): boolean =>
  Math.abs(nowMs - Date.parse(report.at)) <= 3 * renewAfterMs(report)

/** Covers the agent's pause between rounds, and clock skew. */
const graceMs = 60_000

/** Whether the agent has missed no renewal. */
export function isOnTime(report: NodeReport, nowMs: number): boolean {
  const ageMs = nowMs - Date.parse(report.at)
  return ageMs >= -graceMs && ageMs <= renewAfterMs(report) + graceMs
}

/** Undefined if the report is missing, corrupt or from a newer release. */
export function reportIn(annotations: Readonly<Record<string, string>>): NodeReport | undefined {
  const text = annotations[reportAnnotation]
  return text === undefined ? undefined : tryCall(() => reportFormat.parse(text, reportAnnotation))
}
