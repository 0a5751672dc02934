import { operatorAws } from '../../base/aws/operator.ts'
import { HoldfastError, hasCode, messageOf } from '../../base/errors.ts'
import { type Report, warn } from '../../base/events.ts'
import type { Home } from '../../base/system/home.ts'
import { isKey } from '../store/keys.ts'
import type { StateStore } from '../store/store.ts'
import type { OnUnreadable } from './backup.ts'
import { type Destination, type DestinationStore, openDestination, readDestination } from './destination.ts'
import { mirrored } from './mirrored.ts'
import type { BackupStore } from './store.ts'

/** How an operator's workstation accesses backups. */

export const accessKeyVariables = [
  'HOLDFAST_BACKUPS_ACCESS_KEY_ID',
  'HOLDFAST_BACKUPS_SECRET_ACCESS_KEY',
] as const

export function givenKey(): Destination['accessKey'] {
  const [accessKeyId, secretAccessKey] = accessKeyVariables.map((name) => process.env[name]?.trim())
  return accessKeyId && secretAccessKey ? { accessKeyId, secretAccessKey } : undefined
}

/** An access key in the environment takes precedence: the recorded one may have been revoked. */
export function openAsOperator(
  { home }: { home: Pick<Home, 'dir'> },
  destination: Destination,
): DestinationStore {
  const aws = operatorAws()
  const credentials: typeof aws.credentials = () =>
    aws.credentials().catch((cause: unknown) => {
      if (!destination.endpoint || !hasCode(cause, 'aws-credentials-missing')) throw cause
      throw new HoldfastError(
        'aws-credentials-missing',
        `No access key for ${destination.url}. ${messageOf(cause)}`,
        {
          remedy: `Set ${accessKeyVariables.join(' and ')}, or fix your AWS credentials.`,
          cause,
        },
      )
    })
  const accessKey = givenKey() ?? destination.accessKey
  return openDestination({ ...destination, accessKey }, { ...aws, credentials }, home.dir)
}

/** A cluster's backups, with their copies at its backup destination. */
export async function withCopies(
  { home, store, report }: { home: Home; store: StateStore; report: Report },
  cluster: string,
  own: BackupStore,
): Promise<BackupStore> {
  const destination = isKey(cluster) ? await readDestination(store, cluster) : undefined
  return mirrored(own, destination && openAsOperator({ home }, destination), (error) =>
    warn(report, messageOf(error)),
  )
}

/** For lists that skip unreadable backups. Warns about each of them once. */
export function warnOnUnreadable({ report }: { report: Report }): OnUnreadable {
  const named = new Set<string>()
  return ({ id, error }) => {
    if (!named.has(id)) warn(report, `${error.message}. It cannot be used (${error.code}).`)
    named.add(id)
  }
}
