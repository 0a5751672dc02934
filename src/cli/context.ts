import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { askForMfaCodesWith } from '../base/aws/credentials.ts'
import type { ErrorCode } from '../base/error-codes.ts'
import { HoldfastError, InvalidInputError, interrupted, tryCall } from '../base/errors.ts'
import { takeSudoPassword } from '../base/exec/sudo-password.ts'
import type { Home } from '../base/system/home.ts'
import { workFor } from '../base/system/owner.ts'
import type { Cluster, Operation, RestoreHooks } from '../operations/operation.ts'
import type { StateStore } from '../state/store/store.ts'
import { isLocal } from './become-root.ts'
import { type Colours, coloursFor } from './colours.ts'
import { type Io, withCommandName } from './io.ts'
import { ownedHome } from './owned-home.ts'
import { createRenderer } from './render.ts'
import { addressed, type Target, withAddressedCommands } from './suggestions.ts'

/** Options that every command accepts. */
export interface CommonOptions {
  /** The cluster, from `--cluster` or `--name`. */
  name?: string
  state?: string
  output?: OutputFormat
  /** Trust SSH host keys on first connection. */
  acceptNewHostKeys?: boolean
  /** Only commands that can delete data have this flag. */
  deleteData?: boolean
  /** Only commands that change a running cluster have these. */
  acceptOutage?: string[]
  resetBaseline?: boolean
  validationTimeout?: number
}

export type OutputFormat = 'table' | 'json' | 'yaml'

type OperateOn = <T>(
  options: CommonOptions,
  name: string,
  action: (operation: Operation, cluster: Cluster) => Promise<T>,
) => Promise<T>

/** The context that commands run in. Everything is created lazily. */
export interface Cli {
  readonly io: Io
  /** Prints machine-readable output to standard output, unchanged. */
  data(text: string): void
  readonly colours: Colours
  /** The exit code if nothing throws. */
  exitCode: number
  /** Undefined until a command runs, so that the help's examples stay as they are. */
  target?: Target | undefined
  /** Makes the commands in a text address the same cluster and store. `io` and `printResult` do this already. */
  addressed(text: string): string
  /** Set after reading input that a re-exec under sudo could not read again. */
  hasReadPipe: boolean
  home(): Home
  store(options: CommonOptions): Promise<StateStore>
  /** The name given as an argument or with `--cluster`. */
  namedHere(argument: string | undefined, options: CommonOptions): string | undefined
  /** Like `namedHere`, falling back to HOLDFAST_CLUSTER. */
  givenName(argument: string | undefined, options: CommonOptions): string | undefined
  /** Calls `Io.becomeRoot` if the command can be run again. */
  becomeRoot(): void
  /** Calls `becomeRoot` if this cluster is local or, without a name, if all clusters are. */
  becomeRootFor(name: string | undefined, options: CommonOptions): Promise<void>
  /**
   * The given name, or the only existing cluster. Calls `becomeRootFor`.
   * @throws if there is none or more than one
   */
  clusterName(argument: string | undefined, options: CommonOptions): Promise<string>
  /**
   * Returns only with consent: `--yes`, or a yes on the terminal. Having no terminal is not consent.
   * @throws HoldfastError `code`. Without one, `not-confirmed` if it cannot ask, or `interrupted` if the user declines
   */
  confirm(options: { yes?: boolean | undefined }, question: string, code?: ErrorCode): Promise<void>
  /** Runs an operation with progress on standard error. Ctrl-C stops it after the current step. */
  operate<T>(options: CommonOptions, action: (operation: Operation) => Promise<T>): Promise<T>
  /** Like `operate`, and opens a declared cluster. */
  operateOn: OperateOn
  /** Like `operateOn`, for a running cluster. If it is not created yet, the error says what prevents that. */
  operateOnRunning: OperateOn
}

/** kops' own variable also works. */
export const storeOf = (env: Io['env']): string | undefined =>
  env['HOLDFAST_STATE_STORE'] || env['KOPS_STATE_STORE']

/** May refer to a cluster that only kops manages, so it is used only as a last resort. */
export const kopsClusterName = (env: Io['env']): string | undefined => env['KOPS_CLUSTER_NAME'] || undefined

export function createCli(given: Io): Cli {
  workFor(given.caller?.uid ?? 0)
  const address = (text: string): string => addressed(text, cli.target)
  const io = withAddressedCommands(withCommandName(given), address)
  const remember = (name: string | undefined): string | undefined => {
    if (cli.target && name !== undefined) cli.target.cluster = name
    return name
  }
  askForMfaCodesWith(io.ask)
  takeSudoPassword(io.env, io.askSecret)
  let home: Home | undefined
  const cli: Cli = {
    io,
    data: given.out,
    colours: coloursFor(io),
    exitCode: 0,
    addressed: address,
    hasReadPipe: false,
    home() {
      home ??= ownedHome(io)
      return home
    },
    async store(options) {
      const { openStore } = await import('../state/store/open.ts')
      return openStore(options.state ?? (storeOf(io.env) || cli.home().storeUrl))
    },
    namedHere(argument, options) {
      if (argument !== undefined && options.name !== undefined && argument !== options.name)
        throw givenTwice('clusters', argument, options.name)
      return remember(argument ?? options.name)
    },
    givenName: (argument, options) =>
      cli.namedHere(argument, options) ?? remember(io.env['HOLDFAST_CLUSTER'] || undefined),
    becomeRoot() {
      if (!cli.hasReadPipe) io.becomeRoot?.()
    },
    async becomeRootFor(name, options) {
      if (io.becomeRoot && (await isLocal(() => cli.store(options), name))) cli.becomeRoot()
    },
    async clusterName(argument, options) {
      const name = await findCluster(cli, cli.givenName(argument, options), options)
      if (name === kopsClusterName(io.env)) remember(name)
      if (cli.target) cli.target.isDeclared = true
      await cli.becomeRootFor(name, options)
      return name
    },
    async confirm({ yes }, question, code) {
      if (yes) return
      if (!io.confirm)
        throw new HoldfastError(code ?? 'not-confirmed', `There is no terminal to ask on: ${question}`, {
          remedy: 'Nothing was changed. To confirm, add --yes.',
        })
      if (await io.confirm(question)) return
      throw code ? new HoldfastError(code, 'Nothing was changed.') : interrupted('Nothing was changed.')
    },
    operate: (options, action) => operate(cli, options, action),
    operateOn: (options, name, action) =>
      cli.operate(options, async (operation) => {
        const { openCluster } = await import('../operations/operation.ts')
        return action(operation, await openCluster(operation, name))
      }),
    operateOnRunning: (options, name, action) =>
      cli.operateOn(options, name, (operation, cluster) =>
        needsRunningCluster(operation, name, () => action(operation, cluster)),
      ),
  }
  return cli
}

async function findCluster(cli: Cli, given: string | undefined, options: CommonOptions): Promise<string> {
  const { declaredClusters, requireCluster } = await import('../state/declared.ts')
  const store = await cli.store(options)
  if (given !== undefined) {
    await requireCluster(store, given)
    return given
  }
  const names = await declaredClusters(store)
  const [only] = names
  if (only === undefined) throw noClusters(store)
  const chosen = names.length === 1 ? only : names.find((name) => name === kopsClusterName(cli.io.env))
  if (chosen !== undefined) return chosen
  throw new InvalidInputError(
    `Multiple clusters found: ${names.join(', ')}`,
    [],
    'Specify one as an argument, with --cluster, or in HOLDFAST_CLUSTER.',
  )
}

async function operate<T>(cli: Cli, options: CommonOptions, action: (operation: Operation) => Promise<T>) {
  const { io } = cli
  const [{ openOperation }, { kubeconfigFiles }] = await Promise.all([
    import('../operations/operation.ts'),
    import('../state/pki/kubeconfig-file.ts'),
  ])
  const store = await cli.store(options)
  await closeAbandonedSnapshots(cli.home())
  const renderer = createRenderer(io)
  const stop = new AbortController()
  const release = io.onInterrupt(() => {
    if (stop.signal.aborted) {
      renderer.close()
      io.exit(130)
    }
    stop.abort()
    renderer.report({
      type: 'note',
      message: 'Stopping after the current step. Press Ctrl-C again to stop immediately.',
    })
  })
  try {
    const operation = openOperation({
      home: cli.home(),
      store,
      report: renderer.report,
      stop: stop.signal,
      kubeconfig: {
        // Created on first use, because most operations do not need the caller's home.
        get files() {
          return kubeconfigFiles(io.env, io.env['KUBECONFIG'] ? '' : io.userHome())
        },
        env: io.env,
        ...(io.caller ? { owner: io.caller } : {}),
      },
      acceptNewHostKeys: options.acceptNewHostKeys ?? false,
      deletesData: options.deleteData,
      comparison: {
        acceptedOutages: options.acceptOutage,
        resetsBaseline: options.resetBaseline,
        timeoutMs: options.validationTimeout,
      },
      probes: io.probes,
      restoreHooks,
    })
    return await action(operation)
  } finally {
    release()
    renderer.close()
  }
}

export const givenTwice = (what: string, first: string, second: string): InvalidInputError =>
  new InvalidInputError(
    `Conflicting ${what}: ${first} and ${second}`,
    [],
    'Specify one of them. Nothing was changed.',
  )

const noClusters = (store: StateStore) =>
  new HoldfastError('cluster-not-found', `No clusters found in ${store.location}`, {
    remedy: 'Create one with `holdfast up`.',
  })

/** A crash or a reboot may have left a loaded snapshot, which is decrypted. */
async function closeAbandonedSnapshots({ dir }: Home): Promise<void> {
  const parent = join(dir, 'open')
  if (tryCall(() => readdirSync(parent, { withFileTypes: true }))?.some((entry) => entry.isDirectory()))
    await (await import('../features/snapshots/open/folder.ts')).closeAbandoned(parent)
}

const hubFence = async (): Promise<RestoreHooks> =>
  (await import('../features/fleet/operations/restored-hub.ts')).hubFence

const restoreHooks: RestoreHooks = {
  beforeOlderData: async (...given) => (await hubFence()).beforeOlderData(...given),
  afterOlderData: async (...given) => (await hubFence()).afterOlderData(...given),
}

/**
 * Runs an action that needs a running cluster. If there is none, the error says how to create it. If its cloud or
 * declaration prevents that, the error says so, as `update cluster --yes` would.
 */
async function needsRunningCluster<T>(
  operation: Operation,
  cluster: string,
  action: () => Promise<T>,
): Promise<T> {
  try {
    return await action()
  } catch (error) {
    if (!(error instanceof HoldfastError) || error.code !== 'cluster-not-made') throw error
    const { planCluster } = await import('../operations/cluster/plan.ts')
    // If even the plan fails, report what is already known.
    const problems = await planCluster(operation, cluster).then(
      (plan) => plan.problems,
      () => [],
    )
    if (!problems.some(({ severity }) => severity === 'error')) throw error
    throw new InvalidInputError(`Cluster ${cluster} was not created, and its spec has errors`, [...problems])
  }
}
