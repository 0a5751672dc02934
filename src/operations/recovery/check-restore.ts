import { componentVersions } from '../../assets/versions.ts'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { asStep, type Report, warn } from '../../base/events.ts'
import { plainCopyIn } from '../../base/system/plain-copies.ts'
import type { DataReader, DataSurvey, MasterVersion } from '../../control-plane/control-plane.ts'
import { type Restore, restoreProblems, type Unreadable } from '../../core/plan/restorable.ts'
import { type ProvidersOf, parseProviders } from '../../kube/encryption/providers.ts'
import { type KmsUse, readContents } from '../../kube/etcd/snapshot-contents.ts'
import { compareVersions, minorOf, versionError } from '../../spec/kubernetes-version.ts'
import type { Backup } from '../../state/backups/backup.ts'
import { refuseNewerSeal } from '../../state/legacy.ts'
import type { SecretsKey } from '../../state/pki/secrets-keys.ts'
import { type BackupAccess, missingSecretsKeys, snapshotKey, withDecrypted } from '../backups/secrets.ts'
import type { Cluster, Operation } from '../operation.ts'

/* The check that precedes every restore from a backup, and its preview. It changes nothing. */

/**
 * @returns the encryption keys that the cluster has to adopt
 * @throws HoldfastError `backup-too-new`, `format-too-new`, and those of `missingSecretsKeys` and `refuseUnservable`
 */
export async function checkRestorable(
  operation: Operation,
  cluster: Cluster,
  backup: Backup,
  survey: Pick<DataSurvey, 'masters' | 'etcds' | 'readers' | 'isPlaceholder'>,
  access: BackupAccess,
): Promise<SecretsKey[]> {
  refuseNewerSeal(await access.source.state(backup), `Backup ${backup.id}`)
  refuseNewerEtcd(backup, survey.masters)
  const lacking = await missingSecretsKeys(operation, backup, access)
  const key = await snapshotKey(operation, cluster, backup, access)
  await refuseUnservable(
    operation,
    { backup, source: access.source, key },
    {
      readers: await survey.readers(backup.etcd, lacking),
      declaredVersion: cluster.declaration.cluster.spec.kubernetesVersion,
      replacesQuorum:
        !survey.isPlaceholder && survey.etcds.some(({ etcd, quorum }) => etcd === backup.etcd && quorum),
    },
  )
  return lacking
}

interface Target extends Pick<Restore, 'declaredVersion' | 'replacesQuorum'> {
  readers: readonly DataReader[]
}

/** Downloads and decrypts a backup for `refuseUnservableFile`. */
export async function refuseUnservable(
  operation: Operation,
  { backup, source, key }: Pick<BackupAccess, 'source'> & { backup: Backup; key: string | undefined },
  target: Target,
): Promise<void> {
  const { cluster, id, etcd } = backup
  const kubernetesVersion = /^\d+\.\d+\.\d+/.exec(backup.kubernetesVersion)?.[0]
  const data = { cluster, name: `backup ${id}`, isMain: etcd === 'main', kubernetesVersion }
  const decryption = { source, key, file: plainCopyIn(operation.home.dir), isCheck: true }
  await asStep(operation.report, `check-${etcd}`, `Check that ${cluster} can use ${id}`, () =>
    withDecrypted(operation, backup, decryption, (file) =>
      refuseUnservableFile(operation.report, { ...data, file }, target),
    ),
  )
}

interface Snapshot extends Pick<Restore, 'isMain' | 'kubernetesVersion'> {
  cluster: string
  /** For messages. */
  name: string
  file: string
}

/** Reads the whole snapshot as each master would. @throws HoldfastError `backup-incompatible`, `backup-damaged` */
export async function refuseUnservableFile(
  report: Report,
  snapshot: Snapshot,
  { readers, ...target }: Target,
): Promise<void> {
  const problems = restoreProblems({
    ...snapshot,
    ...target,
    masters: await readAsEach(report, snapshot, readers),
  })
  if (problems.length === 0) return
  const reasons = problems.map(({ message }) => message).join('; ')
  throw new HoldfastError(
    'backup-incompatible',
    `${snapshot.cluster} cannot use ${snapshot.name}: ${reasons}`,
    {
      remedy: ['No data was replaced.', ...new Set(problems.map(({ remedy }) => remedy))].join(' '),
    },
  )
}

async function readAsEach(
  report: Report,
  { name, file }: Snapshot,
  readers: readonly DataReader[],
): Promise<Restore['masters']> {
  // Masters nearly always have the same configuration.
  const read = new Map<string, Awaited<ReturnType<typeof readContents>>>()
  const masters: Restore['masters'][number][] = []
  for (const reader of readers) {
    const id = `${reader.prefix}\n${reader.encryption}`
    const contents =
      read.get(id) ??
      (await readContents(file, reader.prefix, providersOf(reader)).catch((error: unknown) => {
        throw new HoldfastError('backup-damaged', `Cannot read ${name}: ${messageOf(error)}`, {
          remedy: 'No data was replaced. Use another backup.',
        })
      }))
    read.set(id, contents)
    const unreadable = [...contents.unreadable, ...(await refusedByKms(report, reader, contents.kmsUses))]
    masters.push({ ...reader, contents: { ...contents, unreadable } })
  }
  return masters
}

function providersOf({ id, encryption }: DataReader): ProvidersOf {
  try {
    return parseProviders(encryption)
  } catch (error) {
    const message = `The apiserver on ${id} could read no data: its encryption configuration is invalid: ${messageOf(error)}`
    throw new HoldfastError('backup-incompatible', message, { remedy: 'Nothing was changed. Fix that file.' })
  }
}

async function refusedByKms(
  report: Report,
  reader: DataReader,
  uses: readonly KmsUse[],
): Promise<Unreadable[]> {
  const refused: Unreadable[] = []
  for (const { provider, requests, ...objects } of uses) {
    const ask = reader.kmsAt?.(provider.endpoint)
    if (!ask) {
      warn(
        report,
        `Not checked: whether the KMS plugin "${provider.name}" on ${reader.id} has the key of the ${objects.resource}.`,
      )
      continue
    }
    const reason = (await Promise.all(requests.map(ask))).find(Boolean)
    if (reason)
      refused.push({
        ...objects,
        failure: `cannot be decrypted by the KMS plugin "${provider.name}" (${reason})`,
      })
  }
  return refused
}

const etcdOf = (kubernetesVersion: string): string => minorOf(componentVersions(kubernetesVersion).etcd)

/**
 * Older backups do not record their storage version. Their data is no newer than the member that it came from, or the
 * master that took it.
 */
function storageOf({ storageVersion, etcdVersion, kubernetesVersion }: Backup): string {
  if (storageVersion) return minorOf(storageVersion)
  const member = minorOf(etcdVersion)
  if (versionError(kubernetesVersion)) return member
  const master = etcdOf(kubernetesVersion)
  return compareVersions(master, member) < 0 ? master : member
}

/** @throws HoldfastError `backup-too-new`. Pure. */
export function refuseNewerEtcd(backup: Backup, masters: readonly MasterVersion[]): void {
  const [oldest] = masters.toSorted((one, other) => compareVersions(one.etcdVersion, other.etcdVersion))
  if (!oldest) return
  const runs = minorOf(oldest.etcdVersion)
  const needs = storageOf(backup)
  if (compareVersions(needs, runs) <= 0) return
  throw new HoldfastError(
    'backup-too-new',
    `Backup ${backup.id} needs etcd ${needs}, but ${oldest.id} runs ${runs}`,
    {
      remedy: `Upgrade ${backup.cluster} to Kubernetes ${backup.kubernetesVersion} first, or use an older backup.`,
    },
  )
}
