import { exitCodes } from '../../base/error-codes.ts'
import { warning } from '../../base/errors.ts'
import type { ListedBackup } from '../../operations/backups/backups.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { asText, printItems, printResult } from '../print.ts'
import { registerBackupContents } from './backup-contents.ts'
import { registerBackupVerify } from './backup-verify.ts'
import { type ChangeFlags, planOrChange, withChangeOptions } from './change.ts'
import { mebibytes } from './etcd.ts'

const examples = `
Masters also take backups automatically. To restore data:
  Something was deleted or overwritten       \`holdfast backup restore BACKUP -n NAMESPACE\`
  The cluster runs, but its data is wrong    \`holdfast etcd restore BACKUP\`
  Most masters lost their etcd data          \`holdfast recover NAME\`
  The whole cluster is lost                  \`holdfast restore FOLDER\`

Examples:
  holdfast backup create try
  holdfast backup list try`

export function registerBackup(program: CliCommand, cli: Cli): void {
  const backup = program.group(
    'backup',
    'Create and inspect etcd backups, and restore deleted objects.',
    examples,
  )
  backup
    .subcommand('create [NAME]', 'Back up etcd now. The backup is kept until you delete it.')
    .withOutput()
    .runOnCluster(async (name, options) => {
      const { backupNow } = await import('../../operations/backups/backups.ts')
      const taken = await cli.operateOn(options, name, backupNow)
      printBackups(cli, options, taken)
      if (taken.some(({ copyError }) => copyError)) cli.exitCode = exitCodes.failed
    })
  backup
    .subcommand('list [NAME]', 'List backups and verify their checksums. Also works for deleted clusters.')
    .withOutput()
    .run(async (options, argument?: string) => {
      const name = cli.givenName(argument, options) ?? (await cli.clusterName(argument, options))
      await cli.becomeRootFor(name, options)
      const { listBackups } = await import('../../operations/backups/backups.ts')
      printBackups(cli, options, await cli.operate(options, (operation) => listBackups(operation, name)))
    })
  backup
    .subcommand('delete <BACKUP>', 'Delete a backup and its copies. Without --yes, show what is lost.')
    .option('-y, --yes', 'delete the backup')
    .withOutput()
    .run((options, id: string) => deleteCopies(cli, options, id))
  registerBackupVerify(backup, cli)
  registerBackupContents(backup, cli)
  registerKeys(backup, cli)
}

async function deleteCopies(cli: Cli, options: CommonOptions & { yes?: boolean }, id: string): Promise<void> {
  const name = cli.givenName(undefined, options) ?? (await cli.clusterName(undefined, options))
  await cli.becomeRootFor(name, options)
  const { deleteBackup } = await import('../../operations/backups/delete.ts')
  const result = await cli.operate(options, (operation) => deleteBackup(operation, name, id, !!options.yes))
  const lines = result.copies.map(({ location, deleted, error }) =>
    error
      ? `Could not delete ${id} from ${location}: ${error}`
      : `${deleted ? 'Deleted' : 'Would delete'} ${id} from ${location}.`,
  )
  if (result.copies.some(({ location, error }) => location.startsWith('s3:') && !error))
    lines.push('A bucket with versioning or Object Lock keeps deleted files as noncurrent versions.')
  if (!options.yes) lines.push('To delete it, add --yes.')
  printResult(cli, options, result, asText(lines))
  if (result.copies.some(({ error }) => error)) cli.exitCode = exitCodes.failed
}

function printBackups(cli: Cli, options: CommonOptions, backups: readonly ListedBackup[]): void {
  const nowMs = Date.now()
  const headings = ['backup', 'age', 'size', 'revision', 'keys', 'restore time', 'verified']
  const hasCopies = backups.some(({ copiedTo }) => copiedTo)
  if (hasCopies) headings.push('copied')
  printItems(cli, options, { backups }, headings, (backup) => [
    backup.id,
    inUnits(nowMs - Date.parse(backup.takenAt)),
    `${mebibytes(backup.sizeBytes)} MiB`,
    String(backup.revision),
    String(backup.keys),
    `${(backup.restoreMs / 1000).toFixed(1)} s`,
    backup.damage
      ? 'DAMAGED'
      : backup.onMaster
        ? `on ${backup.onMaster}`
        : backup.unchecked
          ? 'not checked'
          : 'yes',
    ...(hasCopies ? [backup.copiedTo ? 'yes' : 'no'] : []),
  ])
}

const keyExamples = `
On existing hosts, backups are encrypted to the backup key of every operator.

Examples:
  holdfast backup list-keys shop
  holdfast backup revoke-key age1… --cluster shop --yes`

const stillReadable = warning(
  'cluster.spec.backups.revokedKeys',
  "a revoked key still decrypts older backups, which contain the cluster's CAs, keys and passwords",
  "If it is compromised, also run the `holdfast certs` rotations, and replace the destination's access key and the passwords in the spec.",
)

function registerKeys(backup: CliCommand, cli: Cli): void {
  backup
    .subcommand('list-keys [NAME]', 'List the backup keys of a cluster on existing hosts.', keyExamples)
    .withOutput()
    .runOnCluster(async (name, options) => {
      const { listBackupKeys } = await import('../../operations/backups/keys.ts')
      const keys = await cli.operateOn(options, name, (operation, { declaration }) =>
        listBackupKeys(operation, declaration.cluster),
      )
      printItems(cli, options, { keys }, ['recipient', 'yours', 'status', 'used on', 'added by'], (key) => [
        key.recipient,
        key.own ? 'yes' : 'no',
        key.revoked ? 'revoked' : 'active',
        key.hosts.join(',') || '-',
        key.addedBy ?? 'unknown',
      ])
    })
  const revoke = withChangeOptions(
    backup.subcommand(
      'revoke-key <RECIPIENT>',
      'Stop encrypting backups to a key. Without --yes, show the plan.',
      keyExamples,
    ),
  )
  // They only matter if other changes are pending, and scripts may pass them.
  for (const option of revoke.options) if (/timeout|cloudonly/.test(option.flags)) option.hideHelp()
  revoke.runOnCluster((name, options: ChangeFlags, recipient) => revokeKey(cli, options, name, recipient))
}

async function revokeKey(cli: Cli, options: ChangeFlags, name: string, recipient: string): Promise<void> {
  const [{ refuseUnknownKey, withRevokedKey }, { changeCluster }, { openCluster }] = await Promise.all([
    import('../../operations/backups/keys.ts'),
    import('../../operations/cluster/change.ts'),
    import('../../operations/operation.ts'),
  ])
  await planOrChange(cli, options, {
    cluster: name,
    command: `backup revoke-key ${recipient} --cluster ${name}`,
    change: (declaration) => withRevokedKey(declaration, recipient),
    async run(operation, ...rest) {
      await refuseUnknownKey(operation, (await openCluster(operation, name)).declaration.cluster, recipient)
      const plan = await changeCluster(operation, ...rest)
      return { ...plan, problems: [...plan.problems, stillReadable] }
    },
  })
}
