import { parse } from 'node:path'
import { InvalidInputError } from '../../../base/errors.ts'
import { gatherWithApplications } from '../applications/read.ts'
import { hostOf } from '../facts.ts'
import { type Inspection, inspectionOf, type ReportOptions } from '../report.ts'
import { dumpCommand } from './contents.ts'
import { readDump } from './read-dump.ts'
import { dumpSource } from './source.ts'

type DumpOptions = Omit<ReportOptions, 'cluster' | 'nowMs'> &
  Parameters<typeof gatherWithApplications>[1] & { isComplete: boolean }

/**
 * Inspects a cluster as it was when it was dumped. Uses neither the network nor a kubeconfig.
 * @throws InvalidInputError
 */
export async function inspectDump(path: string, options: DumpOptions): Promise<Inspection> {
  const dump = await readDump(path)
  try {
    const source = dumpSource(dump, options.isComplete)
    const facts = await gatherWithApplications(source, options)
    return inspectionOf(
      { ...facts, gaps: [...source.gaps(), ...facts.gaps], dumpCommand },
      {
        ...options,
        cluster: parse(path).name,
        nowMs: dump.atMs,
        assumed: options.assumed.map((host) => hostOf(host) || host),
      },
    )
  } catch (error) {
    // No apiserver has validated these objects, so any field may have the wrong type.
    if (!(error instanceof TypeError)) throw error
    throw new InvalidInputError(
      `${path} has an object that is not valid (${error.message})`,
      [],
      `To make a new dump, run \`${dumpCommand}\`.`,
    )
  }
}
