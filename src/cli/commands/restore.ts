import { resolve } from 'node:path'
import type { BucketFlags } from '../../operations/backups/bucket-flags.ts'
import type { Operation } from '../../operations/operation.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { withRestoreComparison } from '../drain-options.ts'
import { keyOption } from '../options.ts'

interface RestoreOptions extends CommonOptions, BucketFlags {
  backup?: string
  key?: string
  kubernetesVersion?: string
  yes?: boolean
}

const examples = `
LOCATION is a directory or an s3:// bucket with the backups. You also need the private backup key.

Examples:
  holdfast restore /mnt/backups --key backup.key          Show what would be created
  holdfast restore /mnt/backups --key backup.key --yes    On another host
  holdfast restore s3://backups --cluster try --yes       From a bucket
  holdfast restore --cluster try --yes                    From HOLDFAST_HOME, after a deletion`

export const withBucketOptions = (command: CliCommand): CliCommand =>
  command
    .option('--endpoint <url>', 'S3 endpoint, if the bucket is not on AWS')
    .option('--region <region>', 'bucket region')
    .option('--ca <file>', 'CA certificate of the S3 endpoint, if the system does not trust it')

export function registerRestore(program: CliCommand, cli: Cli): void {
  const command = program.subcommand(
    'restore [LOCATION]',
    'Recreate a lost cluster from its backups.',
    examples,
  )
  withRestoreComparison(withBucketOptions(command))
    .withHostKeys()
    .option('--backup <backup>', 'backup to restore, as ID or UUID/ID (default: the newest)')
    .addOption(keyOption())
    .option('--kubernetes-version <version>', 'restore to another patch release, or the next minor version')
    .option('-y, --yes', 'create the cluster')
    .run(async (options: RestoreOptions, argument?: string) => {
      const { checkLostCluster, openLostCluster } = await import('../../operations/recovery/lost-cluster.ts')
      const { recreateCluster } = await import('../../operations/recovery/recreate.ts')
      const { keepingDownloads } = await import('../../operations/backups/downloads.ts')
      const inside = (path: string): string => resolve(cli.io.cwd, path)
      const restore = async (operation: Operation): Promise<void> => {
        const lost = await openLostCluster(operation, {
          folder: argument === undefined || argument.startsWith('s3://') ? argument : inside(argument),
          endpoint: options.endpoint,
          region: options.region,
          ca: options.ca && inside(options.ca),
          kubernetesVersion: options.kubernetesVersion,
          cluster: cli.givenName(undefined, options),
          backup: options.backup,
          keyFile: options.key && inside(options.key),
        })
        await checkLostCluster(operation, lost)
        const { backup, declaration } = lost
        const name = cli.colours.bold(backup.cluster)
        if (options.yes) {
          const { context } = await recreateCluster(operation, lost)
          cli.io.out(`Restored cluster ${name} from ${backup.id}. Its kubectl context is ${context}.\n`)
          return
        }
        const machines = declaration.groups.map(({ metadata, spec }) => `${metadata.name} (${spec.size})`)
        const age = inUnits(Date.now() - Date.parse(backup.takenAt))
        cli.io.out(
          `${name} would be recreated with Kubernetes ${declaration.cluster.spec.kubernetesVersion}.\n`,
        )
        const hosts = declaration.cluster.spec.hosts?.map((host) => `${host.name} (${host.address})`)
        cli.io.out(hosts ? `Hosts: ${hosts.join(', ')}\n` : `Groups: ${machines.join(', ')}\n`)
        cli.io.out(`Its data is from ${backup.id}, taken ${age} ago, and has ${backup.keys} keys.\n`)
        const destination = declaration.cluster.spec.backups?.destination
        if (destination) cli.io.out(`Its backups would get a directory of their own in ${destination}.\n`)
        cli.io.out('To create it, add --yes.\n')
      }
      await cli.operate(options, (operation) => keepingDownloads(operation, () => restore(operation)))
    })
}
