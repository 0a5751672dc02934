import { harmTo } from '../drills/application.ts'
import type { DrillReport } from '../drills/index.ts'
import { hasHealed, type Verdict } from '../drills/verdict.ts'
import type { Colours } from './colours.ts'

/** Milliseconds as people read them. */
export const seconds = (ms: number | undefined): string =>
  ms === undefined ? 'not reached' : `${(ms / 1000).toFixed(2)} s`

/** A drill's result in a few lines. */
export function drillReportLines(report: DrillReport, colours: Colours): string[] {
  const { verdict, judgement } = report
  const leader = report.machine === report.leaderBefore ? 'it led etcd main' : 'a follower'
  return [
    `${colours.bold(`Killed ${report.machine}`)} in zone ${report.zone} (${leader})`,
    outcome(report, colours),
    `  requests        ${verdict.sent} sent, ${verdict.failed} failed`,
    `  longest gap     ${seconds(verdict.longestGapMs)} between successful writes`,
    `  writes lost     ${verdict.lost.length} of ${verdict.acknowledged} acknowledged`,
    `  full strength   ${seconds(report.fullStrengthMs)} after the kill`,
    ...(report.application ? [`  application     ${clientsText(report.application.verdict)}`] : []),
    ...(report.missing ?? []).map((one) => `  ${colours.red('✗')} still missing at the end: ${one}`),
    ...judgement.reasons.map((reason) => `  ${colours.red('✗')} ${reason}`),
    ...(judgement.passed || report.cpuBusy < overloaded ? [] : [`  ${overloadedText(report.cpuBusy)}`]),
  ]
}

/** Data that could not be read back is not reported as kept. */
export const lostText = ({ lost, unread, acknowledged }: Verdict): string =>
  `${lost.length === 0 && unread.length > 0 ? 'unknown' : lost.length} of ${acknowledged}`

const clientsText = (verdict: Verdict): string =>
  `${verdict.sent} requests, ${verdict.failed} failed, longest gap ${seconds(verdict.longestGapMs)}, entries lost: ${lostText(verdict)}`

/** If the host was busier than this, a missed limit says more about the host than about the cluster. */
const overloaded = 0.9
const overloadedText = (busy: number): string =>
  `This host's CPUs were ${Math.round(busy * 100)} % busy: try again when it is idle.`

/** Lost data first, then the time. */
function outcome({ verdict, judgement, fullStrengthMs, application }: DrillReport, colours: Colours): string {
  if (judgement.passed) return colours.green('  Passed: healed without losing an acknowledged write')
  const isHarmed = application !== undefined && harmTo(application.verdict).length > 0
  return hasHealed(verdict, fullStrengthMs) && !isHarmed
    ? colours.yellow('  Healed without losing an acknowledged write, but missed a limit')
    : colours.red('  Failed')
}
