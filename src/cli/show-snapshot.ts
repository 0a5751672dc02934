import { printable } from '../base/printable.ts'
import type { FieldChange, NamespaceDiff } from '../features/snapshots/diff.ts'
import type { RestoredObject } from '../features/snapshots/restore-objects.ts'
import { counted } from '../spec/nearest.ts'
import { asText } from './print.ts'

const longestValue = 100

/** Names and messages come from the cluster's users, and may contain terminal escapes. */
const safeText = (lines: readonly string[]): string => asText(lines.map(printable))

function shown(value: unknown): string {
  const text = JSON.stringify(value) ?? '(not set)'
  return text.length > longestValue ? `${text.slice(0, longestValue)}…` : text
}

const fieldLine = (path: string, from: unknown, to: unknown): string =>
  `    ${JSON.stringify(path).slice(1, -1)}: ${shown(from)} → ${shown(to)}`

export function diffText(title: string, namespace: string, { changes, unreadable }: NamespaceDiff): string {
  const lines = [
    ...changes.flatMap(({ object, change, fields }) => [
      `${change.padEnd(8)} ${object}`,
      ...fields.map(({ path, before, after }) => fieldLine(path, before, after)),
    ]),
    ...unreadable.map(({ type, reason, in: where }) => `unreadable in the ${where}: ${type}: ${reason}`),
  ]
  return safeText(
    lines.length > 0
      ? [`In ${namespace}, since ${title}:`, ...lines]
      : [`Nothing in ${namespace} has changed since ${title}.`],
  )
}

/** A workload that is not ready has been restored, and is listed separately. */
const writeError = ({ error, readiness }: RestoredObject): string | undefined =>
  readiness ? undefined : error

function objectLines(restored: RestoredObject): string[] {
  const { object, action, fields, warnings, volume } = restored
  const error = writeError(restored)
  const undone = ({ path, before, after }: FieldChange): string => fieldLine(path, after, before)
  const differs = action === 'keep' && fields.length > 0
  if (action === 'keep' && !differs && warnings.length === 0 && error === undefined) return []
  return [
    `${action.padEnd(9)} ${object}${volume ? `, with its volume ${volume}` : ''}${differs ? `, which differs in ${counted(fields.length, 'field')}` : ''}`,
    ...(action === 'overwrite' ? fields.map(undone) : []),
    ...warnings.map((warning) => `    Warning: ${warning}`),
    ...(error === undefined ? [] : [`    Failed: ${error}`]),
  ]
}

function readinessLines({ object, readiness, error }: RestoredObject): string[] {
  if (!readiness) return []
  const { ready, desired, reason } = readiness
  const pods = object.startsWith('persistentvolumeclaim/') ? '' : `, ${ready} of ${counted(desired, 'pod')}`
  if (reason === undefined) return [`ready     ${object}${pods}`]
  return [`not ready ${object}${pods}`, `    ${error === undefined ? 'Not waited for' : 'Failed'}: ${reason}`]
}

export function restoreText(title: string, objects: readonly RestoredObject[], isDone: boolean): string {
  const count = (action: RestoredObject['action']): number =>
    objects.filter((one) => one.action === action && writeError(one) === undefined).length
  const failed = objects.filter(({ error }) => error !== undefined).length
  const summary = isDone
    ? `From ${title}: ${count('create')} created, ${count('overwrite')} overwritten, ${count('keep')} kept.`
    : `From ${title}: ${count('create')} to create, ${count('overwrite')} to overwrite, ${count('keep')} to keep. Add --yes to apply.`
  const again =
    failed > 0 ? [`${counted(failed, 'object')} failed. Fix the cause, then rerun the command.`] : []
  return safeText([...objects.flatMap(objectLines), summary, ...objects.flatMap(readinessLines), ...again])
}
