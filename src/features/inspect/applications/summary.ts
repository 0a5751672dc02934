import { counted } from '../../../spec/nearest.ts'
import type { Application, ComesBack, Outage } from './outcome.ts'

const fates = {
  down: 'down now',
  no: 'stay down',
  'after-fencing': 'wait for fencing',
  unknown: 'unknown',
  yes: 'return by themselves',
} as const
const worstFirst = Object.keys(fates) as (keyof typeof fates)[]

const fateOfOutage = (comesBack: ComesBack): keyof typeof fates =>
  comesBack === 'probably' ? 'yes' : comesBack

/** What its worst outage that is not accepted does to it. Pure. */
export function fateOf({ down, outages }: Application): keyof typeof fates {
  const all = outages.flatMap(({ accepted, comesBack }) => (accepted ? [] : fateOfOutage(comesBack)))
  return down ? 'down' : (worstFirst.find((fate) => all.includes(fate)) ?? 'yes')
}

/** The loss that stops the most applications. Among equals, the one that stops the most for good. */
function worstLoss(outages: readonly Outage[], kind: Outage['loss']): string[] {
  const stuck = (some: readonly Outage[]): number =>
    some.filter((one) => fateOfOutage(one.comesBack) !== 'yes').length
  const [worst] = [
    ...Map.groupBy(
      outages.filter(({ loss }) => loss === kind),
      ({ name }) => name,
    ),
  ].sort(([, one], [, other]) => other.length - one.length || stuck(other) - stuck(one))
  return worst ? [`worst ${kind}: ${worst[0]} (${counted(worst[1].length, 'application')})`] : []
}

/** How many applications meet each fate, and the worst node and zone. Pure. */
export function summaryLines(atRisk: readonly Application[]): string[] {
  const open = atRisk.filter(({ accepted }) => !accepted)
  const byFate = Map.groupBy(open, fateOf)
  const outages = open.flatMap((one) => one.outages.filter(({ accepted }) => !accepted))
  return [
    worstFirst.map((fate) => `${fates[fate]}: ${byFate.get(fate)?.length ?? 0}`),
    [...worstLoss(outages, 'node'), ...worstLoss(outages, 'zone')],
  ].flatMap((parts) => parts.join(' · ') || [])
}
