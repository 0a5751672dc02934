import { stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { exitCodes } from '../../base/error-codes.ts'
import { HoldfastError, InvalidInputError } from '../../base/errors.ts'
import type { OpenSnapshot } from '../../features/snapshots/open/open.ts'
import type { Sides } from '../../features/snapshots/read-facts.ts'
import type { Choice } from '../../features/snapshots/snapshot.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import type { Cluster, Operation } from '../../operations/operation.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { listOption, waitOption } from '../options.ts'
import { printResult } from '../print.ts'

interface SnapshotOptions extends CommonOptions {
  key?: string
  encryptionConfig?: string
  on?: string
}

interface CompareOptions extends SnapshotOptions {
  namespace?: string
  kubeconfig?: string
  context?: string
  otherCluster?: boolean
}

interface RestoreOptions extends CompareOptions {
  object?: string
  as?: string
  overwrite?: boolean
  emptyVolumes?: boolean
  volumes?: string
  clusterObjects?: boolean
  wait: number
  yes?: boolean
}

const examples = `
BACKUP is an ID, \`latest\`, a time (the last backup before it), or an \`etcdctl snapshot save\` file.
Without it, diff and restore use the newest backup that has the namespace or objects.

Examples:
  holdfast backup kubectl 14:05 -- get secrets -n shop
  holdfast backup diff 2026-12-30T14:05 --namespace shop
  holdfast backup restore --namespace shop --yes
  holdfast backup restore etcd.db --object secret/db -n shop --overwrite --context prod`

/** Admission webhooks can be slow. */
const liveLimits = { timeoutMs: 30_000, writeTimeoutMs: 60_000 }

export function registerBackupContents(backup: CliCommand, cli: Cli): void {
  const reading = (usage: string, description: string): CliCommand =>
    backup
      .subcommand(usage, description, examples)
      .option('--key <file>', 'private backup key, if it is not in HOLDFAST_HOME')
      .option(
        '--encryption-config <file>',
        "the apiserver's EncryptionConfiguration, to decrypt Secrets in a snapshot file",
      )
      .option(
        '--on <master>',
        'load the backup on this master (default: this workstation, or a follower on macOS)',
      )
  const comparing = (usage: string, description: string): CliCommand =>
    reading(usage, description)
      .option('-n, --namespace <name>', 'the namespace')
      .option(
        '--kubeconfig <file>',
        'live cluster, for a snapshot file (default: KUBECONFIG, or ~/.kube/config)',
      )
      .option('--context <name>', 'kubeconfig context (default: the current one)')
      .option('--other-cluster', 'allow a cluster other than the one that the snapshot was taken from')
      .withOutput()
  reading('kubectl <BACKUP> <ARGUMENTS...>', 'Query a backup with kubectl. Arguments follow `--`.').run(
    (options: SnapshotOptions, word: string, words: string[]) => kubectl(cli, options, word, words),
  )
  comparing('diff [BACKUP]', 'Show what was deleted, changed or added in a namespace since a backup.')
    .option('--show-secrets', 'show the values of Secrets')
    .run((options: CompareOptions & { showSecrets?: boolean }, word?: string) => diff(cli, options, word))
  comparing('restore [BACKUP]', 'Restore a namespace or some of its objects. Without --yes, show the plan.')
    .addOption(
      listOption('--object <names>', 'only these objects, with what they own or need, such as secret/db'),
    )
    .option('--as <namespace>', 'restore into another namespace, without the volumes and addresses')
    .option('--overwrite', 'overwrite existing objects')
    .option('--empty-volumes', 'create empty volumes for PVCs whose volumes cannot be rebound')
    .addOption(
      listOption('--volumes <names>', 'bind these released PVs again, replacing PVCs that were recreated'),
    )
    .option(
      '--cluster-objects',
      "also create the application's missing roles, bindings, classes, webhooks and other objects outside its namespace",
    )
    .option('--no-cluster-objects', 'skip those objects, and succeed unless a pod cannot start without them')
    .addOption(waitOption('timeout for the workloads to become ready; 0 does not wait', 300_000, '5m'))
    .option('-y, --yes', 'apply the plan')
    .run((options: RestoreOptions, word?: string) => restore(cli, options, word))
}

async function kubectl(cli: Cli, options: SnapshotOptions, word: string, words: string[]): Promise<void> {
  const [{ kubectlOfVersion }, { bypassProxy }] = await Promise.all([
    import('../../operations/access/kubectl.ts'),
    import('../../operations/access/proxy.ts'),
  ])
  const { past, program } = await withSnapshot(cli, options, { word }, async (operation, { open }) => {
    const opened = await open()
    return { past: opened, program: await kubectlOfVersion(operation, opened.kubernetesVersion) }
  })
  // Flags take precedence, so a KUBECONFIG in the environment cannot send the command to the live cluster.
  const own = [
    `--kubeconfig=${join(past.folder, 'kubeconfig')}`,
    `--server=${past.api.server}`,
    `--cache-dir=${join(past.folder, 'cache')}`,
  ]
  const env = { ...cli.io.env, ...bypassProxy(cli.io.env, past.api.server) }
  cli.exitCode = await cli.io.attach([program, ...own, ...words], env).finally(past.release)
}

async function diff(
  cli: Cli,
  options: CompareOptions & { showSecrets?: boolean },
  word: string | undefined,
): Promise<void> {
  const namespace = checkedNamespace(options.namespace, '--namespace', 'Add --namespace.')
  const [{ diffWithSnapshot }, { diffText }] = await Promise.all([
    import('../../features/snapshots/restore-objects.ts'),
    import('../show-snapshot.ts'),
  ])
  const choice = { word, wanted: { namespace, objects: [] } }
  const found = await withSides(cli, options, choice, async (_, sides, source) => ({
    ...source,
    namespace,
    ...(await diffWithSnapshot(sides, namespace, !!options.showSecrets)),
  }))
  printResult(cli, options, found, diffText(await titleOf(found), namespace, found))
  if (found.unreadable.length > 0) cli.exitCode = exitCodes.unknown
}

async function restore(cli: Cli, options: RestoreOptions, word: string | undefined): Promise<void> {
  const remedy = 'Add --namespace. To roll back the whole cluster, use `holdfast etcd restore`.'
  const scope = {
    namespace: checkedNamespace(options.namespace, '--namespace', remedy),
    as: options.as === undefined ? undefined : checkedNamespace(options.as, '--as', remedy),
    objects: options.object?.split(',') ?? [],
    overwrite: !!options.overwrite,
    emptyVolumes: !!options.emptyVolumes,
    volumes: options.volumes?.split(',') ?? [],
    clusterObjects: options.clusterObjects,
    waitMs: options.wait,
    yes: !!options.yes,
  }
  const [{ restoreObjects }, { restoreText }] = await Promise.all([
    import('../../features/snapshots/restore-objects.ts'),
    import('../show-snapshot.ts'),
  ])
  const result = await withSides(cli, options, { word, wanted: scope }, async (operation, sides, source) => ({
    ...source,
    namespace: scope.as ?? scope.namespace,
    done: scope.yes,
    objects: await restoreObjects(operation, sides, scope),
  }))
  printResult(cli, options, result, restoreText(await titleOf(result), result.objects, result.done))
  if (result.objects.some(({ error }) => error !== undefined)) cli.exitCode = exitCodes.failed
}

function checkedNamespace(name: string | undefined, flag: string, remedy: string): string {
  if (name === undefined) throw new InvalidInputError('This command needs a namespace', [], remedy)
  if (/^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/.test(name)) return name
  throw new InvalidInputError(
    `${flag}: ${JSON.stringify(name)} is not a valid namespace name`,
    [],
    'Use lower-case letters, digits and hyphens.',
  )
}

interface Source {
  snapshot: string
  takenAt?: string | undefined
}

async function titleOf({ snapshot, takenAt }: Source): Promise<string> {
  const { whenTaken } = await import('../../features/snapshots/choose-backup.ts')
  return takenAt ? `${snapshot}, ${whenTaken(takenAt)}` : snapshot
}

interface Chosen {
  source: Source
  /** Set only if BACKUP is one of its backups, or if `--cluster` selects it. */
  cluster: Cluster | undefined
  open(): Promise<OpenSnapshot>
}

async function withSnapshot<T>(
  cli: Cli,
  options: SnapshotOptions,
  choice: Choice,
  action: (operation: Operation, chosen: Chosen) => Promise<T>,
): Promise<T> {
  const [
    { isBackupReference },
    { readEncryption, snapshotInFile, snapshotOfCluster },
    { openSnapshot },
    { chooseMaster },
  ] = await Promise.all([
    import('../../features/snapshots/choose-backup.ts'),
    import('../../features/snapshots/snapshot.ts'),
    import('../../features/snapshots/open/open.ts'),
    import('../../features/snapshots/open/choose-master.ts'),
  ])
  const pathOf = (file: string | undefined): string | undefined =>
    file === undefined ? undefined : resolve(cli.io.cwd, file)
  const [keyFile, encryptionFile] = [pathOf(options.key), pathOf(options.encryptionConfig)]
  const encryption = encryptionFile === undefined ? undefined : await readEncryption(encryptionFile)
  const { word = 'latest' } = choice
  const path = resolve(cli.io.cwd, word)
  const isFile = (await stat(path).catch(() => undefined))?.isFile()
  const file = isBackupReference(word, { isFile }) ? undefined : await snapshotInFile(path, encryption)
  const isPlainFile = file !== undefined && options.name === undefined
  const needsMaster = options.on !== undefined || process.platform !== 'linux'
  if (isPlainFile && options.on === undefined) {
    if (needsMaster) throw needsLinux()
    return cli.operate(options, (operation) =>
      action(operation, {
        source: { snapshot: file.title },
        cluster: undefined,
        open: () => openSnapshot(operation, file, undefined),
      }),
    )
  }
  return cli.operateOn(options, await cli.clusterName(undefined, options), async (operation, cluster) => {
    const snapshot = file ?? (await snapshotOfCluster(operation, cluster, choice, { keyFile, encryption }))
    const master = needsMaster ? await chooseMaster(cluster, options.on) : undefined
    return action(operation, {
      source: { snapshot: snapshot.title, takenAt: snapshot.takenAt },
      cluster: isPlainFile ? undefined : cluster,
      open: () => openSnapshot(operation, snapshot, master),
    })
  })
}

const needsLinux = (): HoldfastError =>
  new HoldfastError('snapshot-not-opened', 'Loading a snapshot requires Linux', {
    remedy:
      'Use --on with a master of one of your clusters, or run this command on Linux. Root is not required.',
    exitCode: exitCodes.badInput,
  })

function withSides<T>(
  cli: Cli,
  options: CompareOptions,
  choice: Choice,
  action: (operation: Operation, sides: Sides, source: Source) => Promise<T>,
): Promise<T> {
  return withSnapshot(cli, options, choice, async (operation, { source, cluster, open }) => {
    const { withAdminApi } = await import('../../operations/access/admin-entry.ts')
    async function withLive(live: KubeApi): Promise<T> {
      const past = await open()
      const sides = { past, live, allowsOtherCluster: !!options.otherCluster }
      const couldSearch = choice.word !== undefined && source.takenAt !== undefined
      return action(operation, sides, source)
        .catch(couldSearch ? suggestSearch : undefined)
        .finally(past.release)
    }
    if (cluster && options.kubeconfig === undefined && options.context === undefined)
      return withAdminApi(cluster, withLive, liveLimits)
    const live = await usersApi(cli, options)
    return withLive(live).finally(live.close)
  })
}

/** Adds a remedy if the specified backup was taken during or after the deletion. */
async function suggestSearch(error: unknown): Promise<never> {
  const { NotInSnapshotError } = await import('../../features/snapshots/scope.ts')
  if (!(error instanceof NotInSnapshotError)) throw error
  const { code, message, remedy = '' } = error
  throw new HoldfastError(code, message, {
    remedy: `Omit the BACKUP argument to use the newest backup that has it. ${remedy}`,
  })
}

async function usersApi({ io }: Cli, { kubeconfig, context }: CompareOptions): Promise<KubeApi> {
  const [{ kubeApi }, { readUserContext }, { userKubeconfigs }] = await Promise.all([
    import('../../kube/api/api.ts'),
    import('../../kube/api/user-kubeconfig.ts'),
    import('../user-kubeconfigs.ts'),
  ])
  const found = await readUserContext(
    userKubeconfigs(io, kubeconfig),
    context,
    'Specify the live cluster with --kubeconfig and --context, or with --cluster.',
  )
  return kubeApi({ ...(await found.connect(io.env)), ...liveLimits })
}
