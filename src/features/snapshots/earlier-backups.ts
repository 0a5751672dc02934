import { InvalidInputError } from '../../base/errors.ts'
import { warn } from '../../base/events.ts'
import { printable } from '../../base/printable.ts'
import { type Operation, throwIfStopped } from '../../operations/operation.ts'
import { counted } from '../../spec/nearest.ts'
import { whenTaken } from './choose-backup.ts'
import type { Deleted } from './find-deleted.ts'
import { type Item, isDefaultAccount, restoredFrom, typeOf } from './objects.ts'
import type { Snapshot } from './snapshot.ts'
import type { Step } from './step.ts'

const maxBackupsShown = 5
const maxObjectsShown = 10

/** Every namespace has a default ServiceAccount, so those two alone bring nothing back. */
const restoresSomething = ({ action, object }: Step): boolean =>
  action === 'create'
    ? typeOf(object) !== 'namespace' && !isDefaultAccount(object)
    : !['keep', 'skip'].includes(action)

const wasRestoredFromIt = ({ item, live }: Step): boolean =>
  !!live && live.metadata.annotations?.[restoredFrom] === item.object.metadata.uid

/** Jobs and pods are also deleted in a healthy namespace, so a backup with only those is a poor first choice. */
const hasOnlyRuns = ({ objects }: Deleted['backups'][number]): boolean =>
  objects.every((name) => /^(jobs|pods)\//.test(name))

function describe(deleted: Deleted): string {
  const backups = deleted.backups.toSorted((one, other) => +hasOnlyRuns(one) - +hasOnlyRuns(other))
  const sentences = backups.slice(0, maxBackupsShown).map(({ backup, objects }) => {
    const more = objects.length > maxObjectsShown ? ` and ${objects.length - maxObjectsShown} more` : ''
    return `${backup.id}, ${whenTaken(backup.takenAt)}, has ${objects.slice(0, maxObjectsShown).join(', ')}${more}.`
  })
  const rest = backups.slice(maxBackupsShown).map(({ backup }) => backup.id)
  return [
    ...sentences,
    ...(rest.length > 0 ? [`Other deleted objects are in ${rest.join(', ')}.`] : []),
    `To see what would return, run \`holdfast backup restore ${backups[0]?.backup.id}\` with the same flags, but without --yes.`,
  ].join(' ')
}

export interface Shortfall {
  /** Set if the user specified neither a backup nor objects. */
  findDeleted: Snapshot['findDeleted']
  /** The objects in the snapshot or in the cluster. */
  known: readonly Item[]
  steps: readonly Step[]
  /** Whether the plan's objects need something that the snapshot lacks. */
  lacksNeeds: boolean
}

/**
 * A backup taken after a deletion restores nothing, or too little. An earlier one is never used without asking, because
 * its objects may have been deleted on purpose.
 * @throws InvalidInputError if the restore would succeed with nothing restored, although an earlier backup has more
 */
export async function checkEarlierBackups(
  operation: Pick<Operation, 'report' | 'stop'>,
  { findDeleted, known, steps, lacksNeeds }: Shortfall,
): Promise<void> {
  const say = (message: string): void => warn(operation.report, printable(message))
  const isEmpty = !steps.some(restoresSomething)
  const fails = lacksNeeds || steps.some(({ obstacle }) => obstacle)
  if (!isEmpty && !lacksNeeds) return
  const nothing = 'This backup has no objects to restore'
  if (!findDeleted) {
    if (!fails) say(`${nothing}. If they were deleted or changed before it was taken, use an earlier backup.`)
    return
  }
  const deleted = await findDeleted(known)
  throwIfStopped(operation)
  const [newest] = deleted.unchecked
  if (newest)
    say(
      `Did not search ${counted(deleted.unchecked.length, 'earlier backup')}; the newest of them is ${newest.id}. To use one, specify its ID, or a time before the deletion.`,
    )
  if (deleted.backups.length === 0) {
    if (!fails) say(`${nothing}, and ${newest ? 'the other' : 'the'} earlier backups have no deleted ones.`)
    return
  }
  // A restore that has succeeded also succeeds when it is run again.
  if (fails || steps.some(wasRestoredFromIt))
    return say(`Earlier backups have objects that were deleted before this one. ${describe(deleted)}`)
  throw new InvalidInputError(
    'Specify a backup: the newest one has nothing to restore, but an earlier backup has deleted objects',
    [],
    printable(`${describe(deleted)} If they were deleted on purpose, specify \`latest\`.`),
  )
}
