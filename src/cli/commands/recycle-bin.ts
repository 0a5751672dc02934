import { exitCodes } from '../../base/error-codes.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import type { BinSelection, RecycledVolume } from '../../operations/cluster/recycle-bin.ts'
import { counted } from '../../spec/nearest.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { flagWords } from '../options.ts'
import { asText, printItems, printResult } from '../print.ts'

interface BinOptions extends CommonOptions, BinSelection {
  yes?: boolean
}

const examples = `
To get a volume back, restore its PVC with \`holdfast backup restore --namespace NAMESPACE\`.

Examples:
  holdfast recycle-bin list
  holdfast recycle-bin empty --namespace shop          Show what would be deleted
  holdfast recycle-bin empty --namespace shop --yes    Delete it`

export function registerRecycleBin(program: CliCommand, cli: Cli): void {
  const bin = program.group('recycle-bin', 'List or delete the volumes of deleted PVCs.', examples)
  const subcommand = (usage: string, description: string): CliCommand =>
    bin
      .subcommand(usage, description)
      .withOutput()
      .option('-n, --namespace <name>', 'only volumes from this namespace')
      .option('--volume <name>', 'only this PersistentVolume')
  subcommand('list [NAME]', 'List the volumes in the recycle bin, and when they expire.').runOnCluster(
    async (cluster, options: BinOptions) => {
      const { listBin } = await import('../../operations/cluster/recycle-bin.ts')
      const volumes = await withApi(cli, cluster, options, (api) => listBin(api, options))
      printItems(cli, options, { volumes }, ['volume', 'pvc', 'class', 'capacity', 'expires'], row)
    },
  )
  subcommand('empty [NAME]', 'Delete the volumes in the recycle bin. Without --yes, show the plan.')
    .option('-y, --yes', 'delete the volumes and their data')
    .runOnCluster((cluster, options: BinOptions) => empty(cli, cluster, options))
}

const row = ({
  name,
  claim,
  storageClass = '-',
  capacity,
  staysBecause = 'reserved',
  expiresAt = `never (${staysBecause})`,
}: RecycledVolume): string[] => [name, claim, storageClass, capacity, expiresAt]

async function withApi<T>(
  cli: Cli,
  name: string,
  options: BinOptions,
  action: (api: KubeApi, stop: AbortSignal) => Promise<T>,
): Promise<T> {
  const { withAdminApi } = await import('../../operations/access/admin-entry.ts')
  const { binRetentionOf } = await import('../../spec/recycle-bin.ts')
  return cli.operateOnRunning(options, name, ({ report, stop }, cluster) => {
    if (!binRetentionOf(cluster.declaration.cluster.spec))
      report({
        type: 'note',
        message: `The recycle bin of ${name} is off. Set \`recycleBin: {enabled: true}\` to turn it on.`,
      })
    return withAdminApi(cluster, (api) => action(api, stop))
  })
}

async function empty(cli: Cli, cluster: string, options: BinOptions): Promise<void> {
  const { emptyBin } = await import('../../operations/cluster/recycle-bin.ts')
  const { yes, namespace, volume, state } = options
  const { volumes, skipped } = await withApi(cli, cluster, options, (api, stop) =>
    emptyBin(api, options, { stop, isDryRun: !yes }),
  )
  const { bold, red } = cli.colours
  const count = counted(volumes.length, 'volume')
  const deleted = [
    yes ? `Expired ${count}:` : `This would delete ${count}, whose data no etcd backup contains:`,
    ...volumes.map(({ name, claim, capacity }) => `  ${red('-')} ${bold(name)}: ${claim}, ${capacity}`),
    yes
      ? 'Provisioners delete the data in the background. Check with `kubectl get pv`.'
      : `Apply the plan with \`holdfast recycle-bin empty ${cluster}${flagWords({ namespace, volume, state })} --yes\`.`,
  ]
  const lines = [
    ...(volumes.length > 0 ? deleted : []),
    ...skipped.map(
      ({ name, claim, staysBecause = `it has just changed, or ${claim} is being restored` }) =>
        `${yes ? 'Kept' : 'This would keep'} ${name}: ${staysBecause}.`,
    ),
    ...(skipped.some(({ staysBecause }) => staysBecause)
      ? [
          'Select a changed volume with --volume to delete it. For a copy or shared storage, `kubectl delete pv` removes only the PV.',
        ]
      : []),
  ]
  printResult(
    cli,
    options,
    { cluster, state: yes ? 'done' : 'planned', volumes, skipped },
    asText(lines) || 'No volumes found.\n',
  )
  if (yes && skipped.length > 0) cli.exitCode = exitCodes.failed
}
