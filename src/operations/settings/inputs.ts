import { isUtf8 } from 'node:buffer'
import { readFile, stat } from 'node:fs/promises'
import { blocker, ignoreErrno, messageOf, type Problem } from '../../base/errors.ts'
import { parseKubernetesYaml } from '../../base/kubernetes-yaml.ts'
import { decodeInput, decodeText, inputLimits } from '../../spec/input.ts'
import { receiverUrlError, receiverUrlRemedy } from '../../spec/notifications.ts'
import { type FoundReference, referenceKey, referencesIn } from '../../spec/settings/references.ts'
import type { Reference } from '../../spec/settings/types.ts'
import {
  auditPolicyError,
  auditRemedy,
  caRemedy,
  certificatesError,
} from '../../spec/settings/validate-access.ts'
import type { Declaration } from '../../spec/types.ts'
import { pathText } from '../../spec/yaml-source.ts'
import type { Input } from '../../state/store/settings.ts'

/** With paths from the root of the spec. */
export const referencesOf = ({ cluster, groups }: Declaration): FoundReference[] =>
  [
    { spec: cluster.spec, root: ['cluster'] },
    ...groups.map(({ spec }, index) => ({ spec, root: ['groups', index] })),
  ].flatMap(({ spec, root }) =>
    referencesIn(spec).map(({ reference, path }) => ({ reference, path: [...root, 'spec', ...path] })),
  )

interface ReadInputs {
  /** The stored inputs, updated with the references that resolve on this workstation. */
  inputs: Record<string, Input>
  /** Keys of the references whose stored text was used, because this workstation does not have it. */
  kept: string[]
  problems: Problem[]
}

/** Reads the spec's references. Messages never quote their contents. */
export async function readReferences(
  declaration: Declaration,
  stored: Record<string, Input>,
  keepsTexts = false,
): Promise<ReadInputs> {
  const read: ReadInputs = { inputs: { ...stored }, kept: [], problems: [] }
  for (const { reference, path } of referencesOf(declaration)) {
    const key = referenceKey(reference)
    const refuse = (message: string, remedy: string) =>
      read.problems.push(blocker(pathText(path), message, remedy))
    const before = stored[key]
    try {
      const found = keepsTexts && before?.text !== undefined ? undefined : await textAt(reference)
      const text = found ?? before?.text
      if (text === undefined) {
        const isFile = 'fromFile' in reference
        const message = `${key} ${isFile ? 'does not exist' : 'is not set'}, and ${pathText(path)} needs it`
        const remedy = `${isFile ? 'Provide' : 'Set'} it for this command. Its value is saved in the state store.`
        read.problems.push(blocker('host.environment', message, remedy))
        continue
      }
      if (found === undefined) read.kept.push(key)
      if (text !== before?.text) read.inputs = withText(read.inputs, key, text)
      const problem = problemIn(text, path)
      if (problem) refuse(`${key} cannot be used: ${problem.message}`, problem.remedy)
    } catch (error) {
      refuse(
        `${key} cannot be read: ${messageOf(error)}`,
        `It must be text of at most ${inputLimits.bytes / 2 ** 20} MiB.`,
      )
    }
  }
  return read
}

/**
 * Identical content keeps its version, so machines are not replaced when only the path changes or an edit is reverted.
 * Earlier content is kept under the name `#VERSION` until no machine uses it.
 */
function withText(inputs: Record<string, Input>, key: string, text: string): Record<string, Input> {
  const [all, before] = [Object.values(inputs), inputs[key]]
  const version =
    all.find((one) => one.text === text)?.version ?? 1 + Math.max(0, ...all.map((one) => one.version))
  return { ...inputs, ...(before && { [`#${before.version}`]: before }), [key]: { text, version } }
}

/** Undefined if it is missing here. An empty variable counts as unset, because a CI job may have failed to set it. */
async function textAt(reference: Reference): Promise<string | undefined> {
  if ('fromEnv' in reference) return process.env[reference.fromEnv] || undefined
  const path = reference.fromFile
  const found = await stat(path).catch(ignoreErrno('ENOENT', 'ENOTDIR'))
  if (!found) return undefined
  if (!found.isFile()) throw new Error('it is not a file')
  if (found.size > inputLimits.bytes) throw new Error('it is too large')
  const bytes = await readFile(path)
  // UTF-8 keeps its line endings. Those of UTF-16 come from PowerShell, and would break a script on the machines.
  return isUtf8(bytes) ? decodeText(bytes, 'it') : decodeInput(bytes, 'it').text
}

function problemIn(
  text: string,
  path: FoundReference['path'],
): { message: string; remedy: string } | undefined {
  const problemOf = (message: string | undefined, remedy: string) =>
    message === undefined ? undefined : { message, remedy }
  if (path.includes('trustedCas') || path.at(-1) === 'ca') return problemOf(certificatesError(text), caRemedy)
  if (path[2] === 'notifications') return problemOf(receiverUrlError(text), receiverUrlRemedy)
  if (path.at(-1) === 'password')
    return problemOf(/^.+\r?\n?$/.test(text) ? undefined : 'it is not one line', 'Provide only the password.')
  if (path.at(-1) !== 'auditPolicy') return undefined
  try {
    return problemOf(auditPolicyError(parseKubernetesYaml(text)), auditRemedy)
  } catch {
    return problemOf('it is not YAML', auditRemedy)
  }
}
