import { html, type Markup, pageHead } from '../../base/markup.ts'
import { andList } from '../../spec/nearest.ts'
import type { Applications } from './applications/outcome.ts'
import { shownApplications } from './applications/shown.ts'
import { summaryLines } from './applications/summary.ts'
import { someOf } from './finding.ts'
import { picture } from './html/picture.ts'
import { applicationProblem, findingProblems, firstThings, folded, problemBox } from './html/problems.ts'
import { style } from './html/style.ts'
import type { Inspection, Verdict } from './report.ts'
import { shownFindings, summaryOf, verdictWords } from './words.ts'

const maxApplications = { open: 3, shown: 15 }

/** A self-contained HTML report without scripts. Pure. */
export function inspectionPage(whole: Inspection): string {
  const inspection = { ...whole, findings: shownFindings(whole) }
  const { cluster, at, survives, applications } = inspection
  const findings = findingProblems(inspection)
  const atRisk = shownApplications(applications?.atRisk ?? []).map(applicationProblem)
  const counts = atRisk.length > maxApplications.open ? summaryLines(applications?.atRisk ?? []) : []
  const verdicts = Object.entries(survives).map(([kind, verdict]) => verdictBox(kind, verdict, inspection))
  return html`${pageHead(`Inspection of ${cluster}`)}${style}
<header><h1>Inspection of ${cluster}</h1><p>${summaryOf(inspection)} · ${at.replace('T', ' ').replace('Z', ' UTC')}</p></header>
<main><h2>What to do first</h2>${firstThings([...findings, ...atRisk])}
<h2>Summary</h2><div class="verdicts">${verdicts}${applicationsBox(applications)}</div>
<h2>Zones and nodes</h2><p>Each box shows the effect of losing it. <strong class="no">Red:</strong> something stops and may stay down. <strong class="degraded">Amber:</strong> something degrades, or comes back by itself.</p>${picture(inspection)}
<h2>Applications</h2><p>${coverageOf(applications)}${counts.map((line) => html`<br>${line}`)}</p>${folded(
    atRisk.map((one, index) => problemBox(one, index < maxApplications.open)),
    maxApplications.shown,
  )}
<h2>Cluster findings</h2>${findings.length > 0 ? findings.map((one) => problemBox(one, !['unknown', 'note'].includes(one.severity))) : html`<p>No findings.</p>`}</main></html>
`.markup
}

function verdictBox(kind: string, verdict: Verdict, { nodes, findings }: Inspection): Markup {
  const ofRole = new Set(nodes.filter(({ role }) => role === kind).map(({ name }) => name))
  const cause = findings.find(
    (one) =>
      one.severity === (verdict === 'no' ? 'failure' : verdict) &&
      (kind === 'zone'
        ? one.zones.length > 0 || one.check === 'zones'
        : one.nodes.some((name) => ofRole.has(name))),
  )
  return html`<div class="${verdict}">Control plane survives the loss of any ${kind}<strong>${verdictWords[verdict]}</strong><small>${cause?.title ?? ''}</small></div>`
}

function applicationsBox(applications: Applications | undefined): Markup {
  const names = applications?.atRisk.filter(({ accepted }) => !accepted).map(({ name }) => name) ?? []
  const verdict = names.length > 0 ? 'no' : applications?.unseen.length === 0 ? 'yes' : 'unknown'
  const count = verdict === 'unknown' ? 'unknown' : `${names.length} of ${applications?.total}`
  return html`<div class="${verdict}">Applications at risk from the loss of one node or zone<strong>${count}</strong><small>${names.length > 0 ? someOf(names) : coverageOf(applications)}</small></div>`
}

function coverageOf(applications: Applications | undefined): string {
  if (!applications) return 'Applications were not checked.'
  const { total, atRisk, unseen, skipped } = applications
  const accepted = atRisk.filter((one) => one.accepted).length
  return [
    `${total} checked, ${atRisk.length - accepted} at risk.`,
    ...(accepted > 0 ? [`Accepted risks: ${accepted}.`] : []),
    ...(skipped ? ["The platform's own workloads were skipped."] : []),
    ...(unseen.length > 0 ? [`Could not see all ${andList(unseen)}.`] : []),
  ].join(' ')
}
