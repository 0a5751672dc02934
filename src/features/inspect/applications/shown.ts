import { orList } from '../../../spec/nearest.ts'
import { someOf } from '../finding.ts'
import type { Application } from './outcome.ts'
import { noControlPlane, noWorkerLeft } from './recovery.ts'

const stopsOnlyWithControlPlane = ({ down, accepted, outages }: Application): boolean =>
  !down &&
  !accepted &&
  outages[0]?.outlook === noControlPlane.outlook &&
  outages.every(
    (one) =>
      one.accepted ||
      (one.remaining === 0 && [noControlPlane.outlook, noWorkerLeft.outlook].includes(one.outlook)),
  )

/** Merges the applications that stop only with the control plane into one entry, which comes first. Pure. */
export function shownApplications(atRisk: readonly Application[]): readonly Application[] {
  const parts = atRisk.filter(stopsOnlyWithControlPlane)
  const [first, second] = parts
  if (!first || !second) return atRisk
  const outages = parts.flatMap((one) => one.outages.slice(0, 1))
  const places = outages.map(({ loss, name }) => (loss === 'zone' ? `zone ${name}` : name))
  const exposedBy = parts.flatMap((one) => one.exposedBy)
  const merged = {
    ...first,
    outages,
    exposedBy,
    title: `${parts.length} applications stop with ${someOf(places, orList)}, and ${noControlPlane.outlook}`,
    evidence: [
      someOf(parts.map(({ name }) => name)),
      ...(exposedBy.length > 0 ? [`Exposed by ${someOf(exposedBy)}`] : []),
    ],
    remedy: 'Fix the control plane first, then inspect again. `-o json` has the fix for each application.',
    commands: [],
  }
  return [merged, ...atRisk.filter((one) => !stopsOnlyWithControlPlane(one))]
}
