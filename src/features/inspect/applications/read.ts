import { type ApplicationFacts, applicationReader } from '../../../kube/scheduling/read.ts'
import type { Facts } from '../facts.ts'
import { gather } from '../gather.ts'
import type { Source } from '../source.ts'

export interface ApplicationOptions {
  withApplications?: boolean
  /** Default: all. Pods in other namespaces still compete for resources. */
  namespaces?: readonly string[]
}

/**
 * Reads the workloads while `gather` reads the rest, and shares its lists of Nodes and pods.
 * What cannot be read here is not a gap, because it must not change the verdicts or the exit code.
 */
export async function gatherWithApplications(
  source: Source,
  options: Parameters<typeof gather>[1] & ApplicationOptions,
): Promise<Facts & { applications?: ApplicationFacts }> {
  if (!options.withApplications) return gather(source, options)
  const { each, read } = applicationReader(source)
  const gathering = gather({ ...source, each }, options)
  const [facts, applications] = await Promise.all([gathering, read(gathering)])
  return { ...facts, applications }
}
