import { z } from 'zod'
import type { Bench } from './measurement.ts'

const machinesSchema = z.array(z.object({ id: z.string(), role: z.string(), address: z.string() }))

export async function mastersOf(bench: Bench): Promise<{ id: string; address: string }[]> {
  const { stdout } = await bench.holdfast(['get', 'machines', bench.cluster, '--output', 'json'])
  return machinesSchema.parse(JSON.parse(stdout)).filter(({ role }) => role === 'master')
}
