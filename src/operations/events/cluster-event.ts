/** Something that an agent or an operator's command did to a cluster. */
export interface ClusterEvent {
  /** RFC 3339 in UTC with milliseconds, by the clock of the agent or operator. */
  at: string
  source: 'agent' | 'operator'
  /** The machine whose agent did it, or that a command's step was about. */
  machine?: string
  /** CamelCase. docs/events.md lists them. */
  reason: string
  severity: 'normal' | 'warning'
  /** One line. It may contain text from machines, so show it only as text. */
  message: string
}
