export type { DrillReport } from './drill.ts'
