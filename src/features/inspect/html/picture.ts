import { html, type Markup } from '../../../base/markup.ts'
import type { Application, Outage } from '../applications/outcome.ts'
import { shownApplications } from '../applications/shown.ts'
import type { Finding } from '../finding.ts'
import type { InspectedNode, Inspection } from '../report.ts'
import { applicationId, exposureOf, findingId, folded, severityOf } from './problems.ts'

/** What happens if one node or zone is lost. */
interface Loss {
  id: string
  title: string
  survives: InspectedNode['survives']
  findings: (Finding & { id: string })[]
  outages: (Outage & { id: string; application: Application })[]
}

const tones = ['no', 'degraded', 'unknown', 'yes'] as const
const maxShown = { nodes: 6, outages: 12 }
const clusterWords = { yes: 'survives', no: 'fails', unknown: 'unknown' }

/**
 * The zones and nodes, next to the effects of losing the selected one. Radio buttons and CSS do the selecting, so it
 * works with arrow keys, and in mail and CI viewers that block scripts.
 */
export function picture(inspection: Inspection): Markup {
  const losses = lossesOf(inspection)
  const { applications } = inspection
  const seesAll = applications?.unseen.length === 0
  const byZone = [...Map.groupBy(inspection.nodes, ({ zone = '' }) => zone)].sort(([one], [other]) =>
    one.localeCompare(other),
  )
  const zones = byZone.map(([name, nodes]) => {
    const zone = losses.get(`zone ${name}`)
    const boxes = nodes
      .map((node) => ({ node, loss: losses.get(`node ${node.name}`) as Loss }))
      .sort(
        (one, other) =>
          one.node.role.localeCompare(other.node.role) ||
          +one.node.ready - +other.node.ready ||
          tones.indexOf(toneOf(one.loss)) - tones.indexOf(toneOf(other.loss)),
      )
      .map(({ node, loss }) => nodeBox(node, loss))
    const title = html`<b>${name ? `Zone ${name}` : 'No zone'}</b>`
    const heading = zone ? html`<label>${radio(zone)}${title}${reasons(zone)}</label>` : title
    return html`<section class="zone ${zone ? toneOf(zone) : 'none'}">${heading}${folded(boxes, maxShown.nodes, (some) => html`<div class="nodes">${some}</div>`)}</section>`
  })
  const all = [...losses.values()]
  return html`<style>${all.map(({ id }) => html`.zones:has(#${id}:checked) + #effects > #of-${id} { display: block }`)}</style>
<div class="picture"><div class="zones" role="radiogroup" aria-label="The node or zone to lose">${zones}</div><section id="effects" aria-label="What stops" aria-live="polite" tabindex="0">
<p>Select a node or zone to see what stops with it. You can also use Tab and the arrow keys.</p>${all.map((loss) => effects(loss, seesAll))}</section></div>`
}

/** By `node NAME` and `zone NAME`. */
function lossesOf({ nodes, zones, findings, applications }: Inspection): Map<string, Loss> {
  const losses = new Map<string, Loss>()
  const add = (key: string, title: string, survives: Loss['survives']) =>
    losses.set(key, { id: `loss-${losses.size}`, title, survives, findings: [], outages: [] })
  for (const { name, survives } of zones) add(`zone ${name}`, `zone ${name}`, survives)
  for (const { name, survives } of nodes) add(`node ${name}`, name, survives)
  for (const [index, one] of findings.entries())
    for (const key of [
      ...one.nodes.map((name) => `node ${name}`),
      ...one.zones.map((name) => `zone ${name}`),
    ])
      losses.get(key)?.findings.push({ ...one, id: findingId(index) })
  const atRisk = applications?.atRisk ?? []
  // Merged applications link to the first entry.
  const indexes = new Map(shownApplications(atRisk).map((one, index) => [one, index]))
  for (const application of atRisk)
    for (const outage of application.outages)
      losses
        .get(`${outage.loss} ${outage.name}`)
        ?.outages.push({ ...outage, application, id: applicationId(indexes.get(application) ?? 0) })
  return losses
}

const isCertain = ({ severity }: Finding): boolean => severity !== 'unknown' && severity !== 'note'

function toneOf({ survives, findings, outages }: Loss): (typeof tones)[number] {
  if (survives === 'no' || outages.some((one) => severityOf(one) === 'failure')) return 'no'
  return findings.some(isCertain) || outages.some(({ accepted }) => !accepted) ? 'degraded' : survives
}

function reasons({ survives, findings, outages }: Loss): Markup[] {
  const [first, ...more] = findings.filter(isCertain)
  const byEffect = Map.groupBy(outages, ({ accepted, remaining }) =>
    accepted ? 'Accepted:' : remaining > 0 ? 'Degrades' : 'Stops',
  )
  const lines = [
    ...(first ? [`${first.title}${more.length > 0 ? ` (and ${more.length} more)` : ''}`] : []),
    ...[...byEffect].map(
      ([effect, some]) =>
        `${effect} ${some[0]?.application.name}${some.length > 1 ? ` and ${some.length - 1} more` : ''}`,
    ),
  ]
  return (lines.length > 0 ? lines : [survives === 'yes' ? 'No outage found' : 'Effect unknown']).map(
    (line) => html`<small class="reason">${line}</small>`,
  )
}

const radio = ({ id }: Loss): Markup => html`<input type="radio" name="loss" id="${id}">`

const nodeBox = ({ name, role, ready, runs }: InspectedNode, loss: Loss): Markup =>
  html`<label class="node ${!ready && toneOf(loss) === 'yes' ? 'none' : toneOf(loss)}">${radio(loss)}<b>${name}</b><small>${[role, ...(ready ? [] : ['not ready']), ...runs].join(' · ')}</small>${reasons(loss)}</label>`

function effects({ id, title, survives, findings, outages }: Loss, seesAll: boolean): Markup {
  const stopped = outages.map(
    (one) =>
      html`<li class="${severityOf(one)}"><a href="#${one.id}">${one.application.name}</a> ${one.remaining > 0 ? `drops to ${one.remaining} ready, below its budget` : 'stops'}; ${one.outlook}${one.accepted ? ' (accepted)' : ''}<small>${exposureOf(one.application)}</small></li>`,
  )
  const doubts = findings.filter(({ severity }) => severity === 'unknown')
  const shown = [...findings.filter(isCertain), ...(survives === 'unknown' ? doubts.slice(0, 1) : [])]
  return html`<div id="of-${id}"><h3>If ${title} is lost</h3>
<h4 class="${survives}">Control plane: <strong>${clusterWords[survives]}</strong></h4><ul>${shown.map((one) => html`<li class="${one.severity}"><a href="#${one.id}">${one.title}</a></li>`)}</ul>
<h4>Applications affected: ${outages.length || (seesAll ? 'none' : 'none found')}</h4>${seesAll ? '' : html`<p>Applications were not fully checked.</p>`}${folded(stopped, maxShown.outages, (some) => html`<ul>${some}</ul>`)}</div>`
}
