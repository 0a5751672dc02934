import type { ComponentStatus } from '../operations/components/observe.ts'
import { inUnits } from '../state/store/heartbeats.ts'

export const componentHeadings = [
  'machine',
  'component',
  'state',
  'since',
  'restarts',
  'leads',
  'version',
  'certificate',
]

const dayMs = 24 * 3600 * 1000

/** The rows of `component status`. */
export const componentRows = (components: readonly ComponentStatus[], nowMs: number): string[][] =>
  components.map((one) => [
    one.machine,
    one.component,
    one.state,
    one.since ? inUnits(nowMs - Date.parse(one.since)) : '-',
    one.restarts === undefined ? '-' : String(one.restarts),
    one.leads === undefined ? '-' : one.leads ? 'yes' : 'no',
    one.version ?? '-',
    one.certificateExpires ? `${Math.floor((Date.parse(one.certificateExpires) - nowMs) / dayMs)} d` : '-',
  ])
