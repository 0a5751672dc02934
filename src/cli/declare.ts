import { readFile } from 'node:fs/promises'
import { isAbsolute, resolve } from 'node:path'
import { text as streamText } from 'node:stream/consumers'
import { HoldfastError, InvalidInputError, messageOf, type Problem } from '../common/errors.ts'
import type { ClusterFlags, FlagsResult } from '../spec/flags.ts'
import { type Declaration, runsOnThisHost } from '../spec/types.ts'
import type { HostRoute } from '../spec/validate-ranges.ts'
import type { Cli } from './context.ts'

export interface DeclaredInput {
  declaration: Declaration
  /** Warnings, and errors that only prevent the change from being carried out. */
  problems: Problem[]
}

/** @throws InvalidInputError with every problem in the flags */
export async function declareFromFlags(cli: Cli, flags: ClusterFlags): Promise<DeclaredInput> {
  const { declarationFromFlags } = await import('../spec/flags.ts')
  const first = declarationFromFlags(flags)
  if (!first.declaration || !runsOnThisHost(first.declaration.cluster.spec)) return accepted(first)
  return accepted(declarationFromFlags(flags, { hostRoutes: await hostRoutes(cli) }))
}

/**
 * Applies the flags of `up` to an existing declaration. Only the number of workers may differ.
 * @throws InvalidInputError, also for a cluster of another cloud
 */
export async function declareAgain(existing: Declaration, flags: ClusterFlags): Promise<DeclaredInput> {
  const { metadata, spec } = existing.cluster
  if (!runsOnThisHost(spec)) {
    throw new InvalidInputError(
      `${metadata.name} is declared on the cloud ${spec.cloud}; up only works for clusters on this machine`,
      [],
      `Use \`holdfast update cluster ${metadata.name}\`, or choose another name for a new cluster.`,
    )
  }
  const { repeatUp } = await import('../spec/repeat-up.ts')
  const result = repeatUp(existing, flags)
  const heading = result.differs ? 'already exists with different settings' : 'cannot be changed like this'
  return accepted(result, `${metadata.name} ${heading}`)
}

/** @throws InvalidInputError with every problem in the file, each with its line and column */
export async function declareFromFile(cli: Cli, file: string): Promise<DeclaredInput> {
  const { loadDeclaration } = await import('../spec/load.ts')
  const input = await readInput(cli, file)
  const first = loadDeclaration(input.text, input.file)
  const local = first.declaration && runsOnThisHost(first.declaration.cluster.spec)
  const { declaration, problems } = local
    ? loadDeclaration(input.text, input.file, { hostRoutes: await hostRoutes(cli) })
    : first
  if (!declaration)
    throw new InvalidInputError(`${input.file} cannot be used`, problems, 'Nothing was changed.')
  return { declaration, problems }
}

/** Reads a file, or standard input for `-`. The name is the one the user typed. */
export async function readInput(cli: Cli, file: string): Promise<{ text: string; file: string }> {
  if (file === '-') return { text: await streamText(process.stdin), file: 'standard input' }
  try {
    return { text: await readFile(isAbsolute(file) ? file : resolve(cli.io.cwd, file), 'utf8'), file }
  } catch (error) {
    throw new HoldfastError('file-unreadable', `${file} cannot be read: ${messageOf(error)}`, {
      remedy: 'Check the name and the permissions of the file.',
      exitCode: 2,
      cause: error,
    })
  }
}

function accepted(result: FlagsResult, message = 'This declaration has errors'): DeclaredInput {
  const problems = [...result.errors, ...result.blockers, ...result.warnings]
  if (!result.declaration) throw new InvalidInputError(message, problems, 'Nothing was changed.')
  return { declaration: result.declaration, problems }
}

async function hostRoutes(cli: Cli): Promise<HostRoute[]> {
  if (cli.io.probes?.hostRoutes) return cli.io.probes.hostRoutes()
  const { hostRoutes: read } = await import('../clouds/local/network/routes.ts')
  return read()
}
