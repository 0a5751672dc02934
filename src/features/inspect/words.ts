import { orList } from '../../spec/nearest.ts'
import { type Finding, someOf } from './finding.ts'
import type { Inspection, Verdict } from './report.ts'

/** Wording shared by the text and HTML reports. */

export const verdictWords: Record<Verdict, string> = {
  yes: 'yes',
  no: 'NO',
  unknown: 'unknown',
  provider: 'provider-managed',
  none: 'n/a',
}

export const marks: Record<Finding['severity'], string> = {
  failure: '✗',
  degraded: '~',
  warning: '!',
  unknown: '?',
  note: 'i',
}

/** `kubeadm · Kubernetes v1.37.3 · nodes: 14 · zones: 3`. */
export const summaryOf = ({ distribution, version, nodes, zones }: Inspection): string =>
  [
    distribution,
    `Kubernetes ${version}`,
    nodes.length > 0 && `nodes: ${nodes.length}`,
    zones.length > 0 && `zones: ${zones.length}`,
  ]
    .filter(Boolean)
    .join(' · ')

/** One finding for each cause. */
export const shownFindings = ({ findings }: Inspection): Finding[] => findings.filter(({ partOf }) => !partOf)

/** The losses that trigger a finding, followed by its evidence. */
export function detailsOf(
  { severity, nodes, zones, evidence, down }: Finding,
  inspection: Inspection,
): string[] {
  if (!['failure', 'degraded'].includes(severity) || down || nodes.length + zones.length === 0)
    return evidence
  if (nodes.length > 1 && nodes.length === inspection.nodes.length)
    return ['Fails with any loss', ...evidence]
  const losses = [someOf(nodes, orList), zones.length > 0 && `zone ${someOf(zones, orList)}`].filter(Boolean)
  return [
    `${severity === 'degraded' ? 'The cluster is degraded by' : 'Fails with'} the loss of ${losses.join(', or of ')}`,
    ...evidence,
  ]
}
