import { exitCodes } from '../base/error-codes.ts'
import { HoldfastError } from '../base/errors.ts'
import { seconds } from '../features/drills/clock.ts'
import type { DrillReport } from '../features/drills/drill.ts'
import { gradeOf, lostText } from '../features/drills/report/facts.ts'
import type { Verdict } from '../features/drills/verdict.ts'
import { CliCommand } from './command.ts'
import { registerBackup } from './commands/backup.ts'
import { bringUp } from './commands/up.ts'
import type { Cli, CommonOptions } from './context.ts'
import { watchDrill } from './drill-run.ts'
import { flagWords } from './options.ts'
import { isTable, printResult, renderTable } from './print.ts'

export interface DemoOptions extends CommonOptions {
  wait: number
  /** Kill masters of an existing cluster that is not called demo. */
  yes?: boolean
  egress?: string
}

export const demoName = 'demo'
/** A slow host can far exceed the drills' limits. That is reported, but is not a failure. */
const healTimeoutMs = 10 * 60_000
const timing = { leasesTimeoutMs: 120_000, steadyTimeoutMs: 120_000, fullStrengthTimeoutMs: healTimeoutMs }

/** What `demo --output json` prints. Times are in milliseconds. */
export interface DemoReport {
  cluster: string
  /** No write was lost and the cluster healed. Each drill's `judgement` also checks its limits. */
  passed: boolean
  upMs: number
  totalMs: number
  follower: DrillReport
  leader: DrillReport
  /** The application after its namespace was deleted and restored. `entries` counts those from before. */
  restore?: { url: string; entries: number; lost: number; restoreMs: number }
}

/**
 * Creates the cluster and starts an application, then kills a follower's machine and the leader's. Finally, it
 * deletes and restores the application.
 * @returns whether everything recovered without losing a write
 */
export async function runDemo(cli: Cli, name: string, options: DemoOptions): Promise<boolean> {
  const { bold } = cli.colours
  const print = isTable(options) ? cli.io.out : () => {}
  const started = performance.now()
  const elapsedMs = (): number => Math.round(performance.now() - started)
  const exists = await mayBeUsed(cli, name, options)
  print(`${bold('1.')} Create three masters in three zones and a worker\n`)
  // In an existing cluster, the number of workers is up to the user.
  const workers = exists ? {} : { workers: '1' }
  await bringUp(cli, name, { ...options, masters: '3', zones: 'a,b,c', ...workers })
  const upMs = elapsedMs()
  print(`\n${bold('2.')} Start an application: two replicas behind a load balancer, with data on a PVC\n`)
  const { startGuestbook } = await import('../features/drills/operations/guestbook.ts')
  const application = await cli.operateOn(options, name, (operation, cluster) =>
    startGuestbook(operation, cluster),
  )
  const kill = (on: 'follower' | 'leader'): Promise<DrillReport> =>
    watchDrill(cli, name, options, {
      name: 'kill-master',
      on,
      application,
      timing,
      isPlain: true,
      waitsForStrength: true,
    })
  print(`\n${bold('3.')} Kill a master that is an etcd follower\n`)
  const follower = await kill('follower')
  if (!(await hasHealed(cli, name, options, follower))) {
    throw new HoldfastError(
      'demo-failed',
      `${name} lost a write or did not heal, so the demo will not kill a second master`,
      {
        remedy: `See ${follower.files?.html ?? 'the report above'}, and \`holdfast validate cluster ${name}\`.`,
      },
    )
  }
  print(`\n${bold('4.')} Kill the master that is the etcd leader\n`)
  const leader = await kill('leader')
  const isHealed = await hasHealed(cli, name, options, leader)
  const restore = isHealed && application ? await deleteAndRestore(cli, name, options, print) : undefined
  const passed = isHealed && !restore?.lost
  const report: DemoReport = {
    cluster: name,
    passed,
    upMs,
    totalMs: elapsedMs(),
    follower,
    leader,
    ...(restore && { restore }),
  }
  print(
    `\n${summary(report)}\n${bold(name)} keeps running. Try next:\n${nextSteps(name, restore?.url ?? application)}`,
  )
  printResult(cli, options, report)
  return passed
}

/** Runs the restore as the command that it prints. */
async function deleteAndRestore(
  cli: Cli,
  name: string,
  options: DemoOptions,
  print: (text: string) => void,
): Promise<DemoReport['restore']> {
  const { bold } = cli.colours
  const { deleteGuestbook, namespace, readGuestbook } = await import(
    '../features/drills/operations/guestbook.ts'
  )
  print(`\n${bold('5.')} Delete the application's namespace, and restore it with its data\n`)
  const before = await cli.operateOn(options, name, deleteGuestbook)
  if (!before) return undefined
  const words = ['backup', 'restore', '--namespace', namespace, '--cluster', name, '--yes']
  const command = `holdfast ${words.join(' ')}${flagWords({ state: options.state })}`
  print(`\n  ${command}\n\n`)
  const started = performance.now()
  const inner: Cli = { ...cli, io: { ...cli.io, out: print } }
  const program = new CliCommand(inner)
  registerBackup(program, inner)
  await program.parseAsync([...words, ...(options.state ? ['--state', options.state] : [])], {
    from: 'user',
  })
  if (inner.exitCode !== exitCodes.ok)
    throw new HoldfastError('demo-failed', 'The demo application was not fully restored', {
      remedy: `Rerun \`${command}\`.`,
    })
  const after = await cli.operateOn(options, name, readGuestbook)
  const found = new Set(after.entries)
  return {
    url: after.url,
    entries: before.entries.length,
    lost: before.entries.filter((entry) => !found.has(entry)).length,
    restoreMs: Math.round(performance.now() - started),
  }
}

/** A new master serves before it has finished booting, so this also waits until every check passes. */
async function hasHealed(cli: Cli, name: string, options: DemoOptions, drill: DrillReport): Promise<boolean> {
  if (gradeOf(drill) === 'failed') return false
  const { validateCluster } = await import('../operations/cluster/validate.ts')
  return cli.operateOn(options, name, async (operation, cluster) => {
    const failed = (await validateCluster(operation, cluster, { waitMs: healTimeoutMs })).find(
      ({ ok }) => !ok,
    )
    if (failed) operation.report({ type: 'warning', message: `${name} did not heal: ${failed.reason}` })
    return !failed
  })
}

/**
 * Returns whether the cluster exists.
 * @throws if it exists and its masters must not be killed
 */
async function mayBeUsed(cli: Cli, name: string, options: DemoOptions): Promise<boolean> {
  const { tryReadDeclared } = await import('../state/declared.ts')
  const exists = (await tryReadDeclared(await cli.store(options), name)) !== undefined
  if (exists && name !== demoName && !options.yes) {
    throw new HoldfastError(
      'demo-of-another-cluster',
      `${name} already exists, and the demo would kill two of its masters`,
      { remedy: 'Omit the name to use a new cluster, or add --yes.' },
    )
  }
  return exists
}

function summary({ passed, follower, leader, restore, upMs, totalMs }: DemoReport): string {
  const kills = Object.entries({ 'a follower': follower, 'the leader': leader })
  const cells = (verdict: Verdict): string[] => [
    `${verdict.failed} of ${verdict.sent}`,
    seconds(verdict.longestGapMs),
    lostText(verdict),
  ]
  const headings = ['killed', 'requests failed', 'longest gap', 'writes lost']
  const ofApi = kills.map(([killed, one]) => [killed, ...cells(one.verdict), seconds(one.fullStrengthMs)])
  const ofApplication = kills.flatMap(([killed, { application }]) =>
    application ? [[killed, ...cells(application.verdict)]] : [],
  )
  return [
    `Kubernetes API clients:\n${renderTable([...headings, 'full recovery'], ofApi)}`,
    ...(ofApplication.length > 0 ? [`Application clients:\n${renderTable(headings, ofApplication)}`] : []),
    ...(restore
      ? [
          `Restored the deleted application in ${seconds(restore.restoreMs)}, with ${restore.entries - restore.lost} of ${restore.entries} entries.\n`,
        ]
      : []),
    ...(passed && kills.some(([, { judgement }]) => !judgement.passed)
      ? [
          'The cluster healed and lost nothing, but exceeded a limit above. All its machines share this host.\n',
        ]
      : []),
    `Up in ${seconds(upMs)}, whole demo ${seconds(totalMs)}.\n`,
  ].join('\n')
}

const nextSteps = (name: string, application: string | undefined): string =>
  [
    `  holdfast --cluster ${name} kubectl get nodes -o wide`,
    ...(application ? [`  curl --noproxy '*' ${application}`] : []),
    `  holdfast drill run partition --cluster ${name}`,
    `  holdfast delete cluster ${name} --yes`,
    '',
  ].join('\n')
