import { resolve } from 'node:path'
import { Option } from 'commander'
import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { withRestoreComparison } from '../drain-options.ts'
import { goneOption, keyOption } from '../options.ts'
import { printItems, printResult, renderTable } from '../print.ts'

interface RestoreOptions extends CommonOptions {
  yes?: boolean
  gone?: string[]
  key?: string
  backup: boolean
}

const examples = `
Examples:
  holdfast etcd status try
  holdfast etcd defrag try
  holdfast etcd move-leader b --cluster try
  holdfast etcd restore main-20261217t193005z --cluster try`

export function registerEtcd(program: CliCommand, cli: Cli): void {
  const etcd = program.group('etcd', 'Inspect, maintain and restore etcd.', examples)
  etcd
    .subcommand('status [NAME]', 'Show the members of both etcd clusters and their alarms.')
    .alias('members')
    .withOutput()
    .runOnCluster(async (name, options) => {
      const { etcdStatus } = await import('../../operations/cluster/etcd.ts')
      const members = await cli.operateOnRunning(options, name, (_, cluster) => etcdStatus(cluster))
      const rows = members.map(
        ({ etcd: which, seat, state, machine = '-', sizeBytes, quotaBytes, revision, errors }) => [
          which,
          seat || '-',
          state === 'silent' ? 'unreachable' : state,
          machine,
          sizeBytes === undefined ? '-' : `${mebibytes(sizeBytes)} of ${mebibytes(quotaBytes)} MiB`,
          String(revision ?? '-'),
          errors.join('; ') || '-',
        ],
      )
      printResult(
        cli,
        options,
        members,
        renderTable(['etcd', 'member', 'state', 'machine', 'size', 'revision', 'errors'], rows),
      )
    })
  etcd
    .subcommand(
      'defrag [NAME]',
      'Defragment both etcd clusters to reclaim disk space.',
      '\nDefragments one member at a time, so the API stays available.\nMasters do this automatically when etcd is full.\n\nExamples:\n  holdfast etcd defrag try',
    )
    .withOutput()
    .runOnCluster(async (name, options) => {
      const { defragment } = await import('../../operations/cluster/etcd.ts')
      const members = await cli.operateOnRunning(options, name, (operation) => defragment(operation, name))
      printItems(cli, options, { members }, ['etcd', 'machine', 'before', 'after'], (member) => [
        member.etcd,
        member.machine,
        `${mebibytes(member.beforeBytes)} MiB`,
        `${mebibytes(member.afterBytes)} MiB`,
      ])
    })
  etcd
    .subcommand('move-leader <MEMBER>', 'Transfer etcd leadership to a member that `etcd status` lists.')
    .addOption(new Option('--etcd <etcd>', 'only this etcd cluster').choices(ETCD_NAMES))
    .runOnCluster(async (name, options: CommonOptions & { etcd?: EtcdName }, seat: string) => {
      const { moveLeader } = await import('../../operations/cluster/etcd.ts')
      const etcds = options.etcd ? [options.etcd] : ETCD_NAMES
      const led = await cli.operateOnRunning(options, name, (operation) =>
        moveLeader(operation, name, seat, etcds),
      )
      cli.io.out(
        `Master ${seat} is now the etcd leader (${led.join(' and ')}) in ${cli.colours.bold(name)}.\n`,
      )
    })
  registerRestore(etcd, cli)
}

export const mebibytes = (bytes: number): string => (bytes / 1024 ** 2).toFixed(1)

function registerRestore(etcd: CliCommand, cli: Cli): void {
  withRestoreComparison(
    etcd.subcommand(
      'restore <BACKUP>',
      'Roll the cluster back to an etcd backup. Without --yes, show what would be lost.',
      '\nBacks up the current data first. The API is down for half a minute, or longer with more data.\n\nExamples:\n  holdfast etcd restore main-20261217t193005z --cluster try --yes',
    ),
  )
    .addOption(goneOption())
    .addOption(keyOption())
    .option('--no-backup', 'do not back up the current data first')
    .option('-y, --yes', 'restore the backup')
    .runOnCluster(async (name, options: RestoreOptions, id) => {
      const how = {
        gone: options.gone,
        keyFile: options.key && resolve(cli.io.cwd, options.key),
        backUpFirst: options.backup,
      }
      const { planRollback, rollBack } = await import('../../operations/recovery/roll-back.ts')
      if (options.yes) {
        const undo = await cli.operate(options, (operation) => rollBack(operation, name, id, how))
        cli.io.out(`Restored ${id} of ${cli.colours.bold(name)}.\n`)
        if (undo) cli.io.out(`To undo it: ${undo}\n`)
        return
      }
      const { backup, isOwn, lostWrites } = await cli.operateOn(options, name, async (operation, cluster) => {
        const plan = await planRollback(operation, cluster, id, how)
        const { warnOfStaleRecords } = await import('../../operations/recovery/stale-records.ts')
        if (plan.backup.etcd === 'main') await warnOfStaleRecords(operation, cluster)
        return plan
      })
      const lost = lostWrites === undefined ? 'All writes' : `${lostWrites} writes`
      const age = inUnits(Date.now() - Date.parse(backup.takenAt))
      if (!isOwn) cli.io.out(`This backup is from another cluster also named ${name}.\n`)
      cli.io.out(
        `${id} was taken ${age} ago and has ${backup.keys} keys. ${lost} since then would be lost.\n`,
      )
      cli.io.out('To restore it, add --yes.\n')
    })
}
