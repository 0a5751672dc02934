export type { DrillMoment, DrillReport } from './drill.ts'
