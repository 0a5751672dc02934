import { resolve } from 'node:path'
import { type Command, Option } from 'commander'
import type { ListedBackup } from '../../operations/backups/backups.ts'
import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { needsRunningCluster } from '../needs-cluster.ts'
import { goneOption, keyOption, optionsOf, withCommonOptions, withOutput } from '../options.ts'
import { printData, printItems, renderTable } from '../print.ts'

const examples = `
Examples:
  holdfast etcd status try
  holdfast etcd backup now try
  holdfast etcd backups try
  holdfast etcd restore main-20261217t193005z --name try`

export function registerEtcd(program: Command, cli: Cli): void {
  const etcd = program
    .command('etcd')
    .description('Show, back up and restore etcd, which holds the data of Kubernetes.')
    .addHelpText('after', examples)
  registerStatus(etcd, cli)
  registerBackup(etcd, cli)
  registerBackups(etcd, cli)
  registerRestore(etcd, cli)
  registerDefragment(etcd, cli)
  registerMoveLeader(etcd, cli)
}

function registerStatus(etcd: Command, cli: Cli): void {
  const status = etcd
    .command('status [NAME]')
    .alias('members')
    .description('Show the members of both etcd clusters and their alarms.')
    .addHelpText('after', '\nExamples:\n  holdfast etcd status try')
  withOutput(withCommonOptions(status)).action(
    async (argument: string | undefined, _: unknown, self: Command) => {
      const options = optionsOf<CommonOptions>(self)
      const name = await cli.clusterName(argument, options)
      const { etcdStatus } = await import('../../operations/cluster/etcd.ts')
      const members = await cli.operateOnRunning(options, name, (_, cluster) => etcdStatus(cluster))
      if (options.output === 'json' || options.output === 'yaml') {
        printData(cli, members, options.output)
        return
      }
      const rows = members.map(
        ({ etcd: which, seat, state, machine = '-', sizeBytes, quotaBytes, revision, errors }) => [
          which,
          seat || '-',
          state,
          machine,
          sizeBytes === undefined ? '-' : `${mebibytes(sizeBytes)} of ${mebibytes(quotaBytes)} MiB`,
          String(revision ?? '-'),
          errors.join('; ') || '-',
        ],
      )
      cli.io.out(renderTable(['etcd', 'seat', 'state', 'machine', 'size', 'revision', 'errors'], rows))
    },
  )
}

const mebibytes = (bytes: number): string => (bytes / 1024 ** 2).toFixed(1)

function registerBackup(etcd: Command, cli: Cli): void {
  const backup = etcd.command('backup').description('Take a backup.').addHelpText('after', examples)
  const now = backup
    .command('now [NAME]')
    .description('Back up both etcd clusters now.')
    .addHelpText('after', '\nIt is kept until you delete it.\n\nExamples:\n  holdfast etcd backup now try')
  withOutput(withCommonOptions(now)).action(
    async (argument: string | undefined, _: unknown, self: Command) => {
      const options = optionsOf<CommonOptions>(self)
      const name = await cli.clusterName(argument, options)
      const { backupNow } = await import('../../operations/backups/backups.ts')
      printBackups(
        cli,
        options,
        await cli.operateOn(options, name, (operation, cluster) => backupNow(operation, cluster)),
      )
    },
  )
}

function registerBackups(etcd: Command, cli: Cli): void {
  const backups = etcd
    .command('backups [NAME]')
    .description('List backups, also those of a deleted cluster, and verify their checksums.')
    .addHelpText('after', '\nExamples:\n  holdfast etcd backups try\n  holdfast etcd backups try -o json')
  withOutput(withCommonOptions(backups)).action(
    async (argument: string | undefined, _: unknown, self: Command) => {
      const options = optionsOf<CommonOptions>(self)
      const name = cli.givenName(argument, options) ?? (await cli.clusterName(argument, options))
      const { listBackups } = await import('../../operations/backups/backups.ts')
      printBackups(cli, options, await cli.operate(options, (operation) => listBackups(operation, name)))
    },
  )
}

function registerRestore(etcd: Command, cli: Cli): void {
  const restore = etcd
    .command('restore <BACKUP>')
    .description('Show what a backup would bring back. With --yes, restore it.')
    .addHelpText(
      'after',
      '\nIt backs up the present data first. The API stops for about half a minute.\n\nExamples:\n  holdfast etcd restore main-20261217t193005z --name try --yes',
    )
  withCommonOptions(restore)
    .addOption(goneOption())
    .addOption(keyOption())
    .option('--no-backup', 'do not back up the present data first')
    .option('-y, --yes', 'restore the backup')
    .action(async (id: string, _: unknown, self: Command) => {
      const options = optionsOf<
        CommonOptions & { yes?: boolean; gone?: string[]; key?: string; backup: boolean }
      >(self)
      const how = {
        gone: options.gone,
        keyFile: options.key && resolve(cli.io.cwd, options.key),
        backUpFirst: options.backup,
      }
      const name = await cli.clusterName(undefined, options)
      const { planRestore, restoreBackup } = await import('../../operations/recovery/restore.ts')
      if (options.yes) {
        const undo = await cli.operate(options, (operation) => restoreBackup(operation, name, id, how))
        cli.io.out(`Restored ${id} of ${cli.colours.bold(name)}.\n`)
        if (undo) cli.io.out(`To undo it: ${undo}\n`)
        return
      }
      const { backup, isOwn, lostWrites } = await cli.operateOn(options, name, (operation, cluster) =>
        planRestore(operation, cluster, id, how),
      )
      const lost = lostWrites === undefined ? 'All writes' : `${lostWrites} writes`
      const age = inUnits(Date.now() - Date.parse(backup.takenAt))
      if (!isOwn) cli.io.out(`It is a backup of an earlier cluster that was also called ${name}.\n`)
      cli.io.out(
        `${id} was taken ${age} ago and has ${backup.keys} keys. ${lost} since then would be lost.\n`,
      )
      cli.io.out('To restore it, add --yes.\n')
    })
}

function registerDefragment(etcd: Command, cli: Cli): void {
  const defrag = etcd
    .command('defrag [NAME]')
    .description('Return unused space of both etcd clusters to the disk.')
    .addHelpText(
      'after',
      '\nOne member after the other, so the API stays available. Masters do this themselves when etcd is full.\n\nExamples:\n  holdfast etcd defrag try',
    )
  withOutput(withCommonOptions(defrag)).action(
    async (argument: string | undefined, _: unknown, self: Command) => {
      const options = optionsOf<CommonOptions>(self)
      const name = await cli.clusterName(argument, options)
      const { defragment } = await import('../../operations/cluster/etcd.ts')
      const members = await cli.operate(options, (operation) =>
        needsRunningCluster(operation, name, () => defragment(operation, name)),
      )
      printItems(cli, options, members, ['etcd', 'machine', 'before', 'after'], (member) => [
        member.etcd,
        member.machine,
        `${mebibytes(member.beforeBytes)} MiB`,
        `${mebibytes(member.afterBytes)} MiB`,
      ])
    },
  )
}

function registerMoveLeader(etcd: Command, cli: Cli): void {
  const move = etcd
    .command('move-leader <SEAT>')
    .description('Make the master in a seat the leader of etcd.')
    .addHelpText('after', '\nExamples:\n  holdfast etcd move-leader b --name try')
  withCommonOptions(move)
    .addOption(new Option('--etcd <etcd>', 'only this etcd cluster').choices(ETCD_NAMES))
    .action(async (seat: string, _: unknown, self: Command) => {
      const options = optionsOf<CommonOptions & { etcd?: EtcdName }>(self)
      const name = await cli.clusterName(undefined, options)
      const { moveLeader } = await import('../../operations/cluster/etcd.ts')
      const etcds = options.etcd ? [options.etcd] : ETCD_NAMES
      const led = await cli.operate(options, (operation) =>
        needsRunningCluster(operation, name, () => moveLeader(operation, name, seat, etcds)),
      )
      cli.io.out(`Master ${seat} leads etcd ${led.join(' and ')} of ${cli.colours.bold(name)}.\n`)
    })
}

function printBackups(cli: Cli, options: CommonOptions, backups: readonly ListedBackup[]): void {
  const nowMs = Date.now()
  const headings = ['backup', 'age', 'size', 'revision', 'keys', 'restore', 'verified']
  const hasCopies = backups.some(({ copiedTo }) => copiedTo)
  if (hasCopies) headings.push('copied')
  printItems(cli, options, backups, headings, (backup) => [
    backup.id,
    inUnits(nowMs - Date.parse(backup.takenAt)),
    `${mebibytes(backup.sizeBytes)} MiB`,
    String(backup.revision),
    String(backup.keys),
    `${(backup.restoreMs / 1000).toFixed(1)} s`,
    backup.damage ? 'DAMAGED' : backup.onMaster ? `on ${backup.onMaster}` : 'yes',
    ...(hasCopies ? [backup.copiedTo ? 'yes' : 'no'] : []),
  ])
}
