import { html, type Markup } from '../../../base/markup.ts'
import type { Application, Outage } from '../applications/outcome.ts'
import { type Finding, someOf } from '../finding.ts'
import type { Inspection } from '../report.ts'
import { detailsOf, marks } from '../words.ts'

/** A finding or an application at risk, as the page shows it. */
export interface Problem extends Pick<Finding, 'severity' | 'title' | 'remedy'> {
  id: string
  details: string[]
  commands: string[]
  /** Lower is more urgent. */
  rank: number
}

const urgency = [
  'failure',
  'exposed',
  'stays down',
  'expiring',
  'comes back',
  'degraded',
  'warning',
  'unknown',
  'note',
]

export const findingId = (index: number): string => `finding-${index}`
export const applicationId = (index: number): string => `application-${index}`

/** Red is for what stops and is not known to come back by itself. */
export const severityOf = ({ accepted, remaining, comesBack }: Outage): Finding['severity'] =>
  accepted ? 'note' : remaining > 0 || comesBack === 'yes' || comesBack === 'probably' ? 'warning' : 'failure'

export const findingProblems = (inspection: Inspection): Problem[] =>
  inspection.findings.map((one, index) => ({
    commands: [],
    ...one,
    id: findingId(index),
    details: detailsOf(one, inspection),
    rank: urgency.indexOf(
      one.severity === 'warning' && one.check.startsWith('cert') ? 'expiring' : one.severity,
    ),
  }))

export function applicationProblem(one: Application, index: number): Problem {
  const staysDown = one.down || one.outages.some((outage) => severityOf(outage) === 'failure')
  const isExposed = one.exposedBy.length > 0
  return {
    ...one,
    id: applicationId(index),
    severity: one.accepted ? 'note' : staysDown ? 'failure' : 'warning',
    details: one.evidence,
    rank: urgency.indexOf(
      one.accepted ? 'note' : isExposed ? 'exposed' : staysDown ? 'stays down' : 'comes back',
    ),
  }
}

export const exposureOf = ({ exposedBy }: Application): string =>
  exposedBy.length > 0 ? `Serves ${someOf(exposedBy)}` : ''

const withCode = (text: string): Markup[] =>
  text.split('`').map((part, index) => (index % 2 === 1 ? html`<code>${part}</code>` : html`${part}`))

export function firstThings(problems: readonly Problem[]): Markup {
  const first = problems
    .filter(({ severity }) => severity !== 'note')
    .sort((one, other) => one.rank - other.rank)
    .slice(0, 3)
  if (first.length === 0) return html`<p>The inspection found nothing to fix.</p>`
  return html`<ol class="first">${first.map(
    ({ id, severity, title, remedy, commands }) =>
      html`<li class="${severity}"><h3>${title}</h3><p>${withCode(remedy)}</p><a href="#${id}">${commands.length > 0 ? 'Details and commands' : 'Details'}</a></li>`,
  )}</ol>`
}

/** A link to its ID also opens it. */
export const problemBox = (
  { id, severity, title, details, remedy, commands }: Problem,
  isOpen: boolean,
): Markup =>
  html`<article class="${severity}"><details ${isOpen ? 'open' : ''}><summary><b><span class="mark" title="${severity}">${marks[severity]}</span> ${title}</b></summary>
<ul id="${id}">${details.map((line) => html`<li>${withCode(line)}</li>`)}</ul><p><b>Fix:</b> ${withCode(remedy)}</p>${commands.length > 0 ? html`<pre>${commands.join('\n')}</pre>` : ''}</details></article>`

/** Shows the first few, and collapses the rest. */
export function folded(
  all: readonly Markup[],
  shown: number,
  wrap = (some: readonly Markup[]) => html`${some}`,
): Markup {
  if (all.length <= shown + 2) return wrap(all)
  return html`${wrap(all.slice(0, shown))}<details class="more"><summary>${all.length - shown} more</summary>${wrap(all.slice(shown))}</details>`
}
