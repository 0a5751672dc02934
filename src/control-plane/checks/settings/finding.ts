import { truncated } from '../../../spec/nearest.ts'
import { type CheckOutcome, notCheckedYet, outcome } from '../check.ts'

/** Why declared settings are not, or may not be, in effect somewhere. */
export interface SettingsFinding {
  /** A machine, or `kubeProxySubject`. */
  subject: string
  /**
   * `differs`: they were applied, but are not in effect. `starting`: nothing has run with them yet. `rolling`: some pods
   * have them, and the others follow. `pending`: no command has applied them yet. `unknown`: they could not be read.
   */
  state: 'differs' | 'starting' | 'rolling' | 'pending' | 'unknown'
  text: string
  remedy?: string
  /** Waiting cannot resolve it. */
  isFinal?: boolean
}

/** No machine can have this name. */
export const kubeProxySubject = 'DaemonSet kube-proxy'

/** Selects the subjects to read. */
export type SettingsScope = (subject: string) => boolean

export const everywhere: SettingsScope = () => true

const maxListed = 10

/** One line for each fault, with all subjects that have it. Pure. */
export function describeFindings(findings: readonly SettingsFinding[]): readonly string[] {
  const same = Map.groupBy(findings, ({ text, remedy }) => (remedy ? `${text}. ${remedy}` : text))
  const lines = [...same].map(([text, all]) => {
    const subjects = all.map(({ subject }) => subject)
    return `${truncated(subjects, maxListed).join(', ')}: ${text}`
  })
  return truncated(lines, maxListed)
}

export const settingsCheck = { name: 'settings', title: 'Applied settings are in effect' }

/** Pure. */
export function settingsOutcome(findings: readonly SettingsFinding[], summary = 'as declared'): CheckOutcome {
  const having = (...states: SettingsFinding['state'][]) =>
    describeFindings(findings.filter(({ state }) => states.includes(state)))
  const [differing, coming] = [having('differs'), having('starting', 'rolling')]
  return differing.length === 0 && coming.length > 0
    ? notCheckedYet(coming.join('; '))
    : outcome(differing, summary, { unchecked: having('unknown'), risks: having('pending') })
}
