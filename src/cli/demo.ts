import { HoldfastError } from '../common/errors.ts'
import type { DrillReport } from '../drills/index.ts'
import type { Cli, CommonOptions } from './context.ts'
import { runKillMaster } from './drill-kill-master.ts'
import { seconds } from './drill-report.ts'
import { renderTable } from './print.ts'
import { bringUp } from './verbs/up.ts'

export interface DemoOptions extends CommonOptions {
  wait: number
  /** Kill masters of an existing cluster that is not called demo. */
  yes?: boolean
  egress?: string
}

export const demoName = 'demo'

/**
 * Creates the cluster, kills a follower's machine and then the leader's.
 * @returns whether everything went well
 */
export async function runDemo(cli: Cli, name: string, options: DemoOptions): Promise<boolean> {
  const { bold } = cli.colours
  const started = performance.now()
  const isThere = await mayBeUsed(cli, name, options)
  cli.io.out(`${bold('1.')} Create three masters in three zones and a worker\n`)
  // In an existing cluster, the number of workers is up to the user.
  const workers = isThere ? {} : { workers: '1' }
  await bringUp(cli, name, { ...options, masters: '3', zones: 'a,b,c', ...workers })
  const up = performance.now() - started
  cli.io.out(`\n${bold('2.')} Kill a master that does not lead etcd\n`)
  const follower = await runKillMaster(cli, name, { ...options, output: 'table' }, { which: 'follower' })
  cli.io.out(`\n${bold('3.')} Kill the master that leads etcd\n`)
  const leader = await runKillMaster(cli, name, { ...options, output: 'table' }, { which: 'leader' })
  cli.io.out(`\n${summary(follower, leader)}`)
  cli.io.out(`Up in ${seconds(up)}, whole demo ${seconds(performance.now() - started)}.\n`)
  cli.io.out(`\n${bold(name)} keeps running. Try next:\n${nextSteps(name)}`)
  return follower.judgement.passed && leader.judgement.passed
}

/**
 * Returns whether the cluster exists.
 * @throws if it exists and its masters must not be killed
 */
async function mayBeUsed(cli: Cli, name: string, options: DemoOptions): Promise<boolean> {
  const { tryReadDeclared } = await import('../operations/declared.ts')
  const isThere = (await tryReadDeclared(await cli.store(options), name)) !== undefined
  if (isThere && name !== demoName && !options.yes) {
    throw new HoldfastError(
      'demo-of-another-cluster',
      `${name} already exists, and the demo would kill two of its masters`,
      {
        remedy: 'Leave out --name to use a new cluster, or add --yes.',
        exitCode: 2,
      },
    )
  }
  return isThere
}

function summary(follower: DrillReport, leader: DrillReport): string {
  const row = (killed: string, { verdict, fullStrengthMs }: DrillReport): string[] => [
    killed,
    `${verdict.failed} of ${verdict.sent}`,
    seconds(verdict.longestGapMs),
    `${verdict.lost.length} of ${verdict.acknowledged}`,
    seconds(fullStrengthMs),
  ]
  return renderTable(
    ['killed', 'requests failed', 'longest gap', 'writes lost', 'full strength'],
    [row('a follower', follower), row('the leader', leader)],
  )
}

const nextSteps = (name: string) =>
  [
    `  holdfast --name ${name} kubectl get nodes -o wide`,
    `  holdfast drill kill-master ${name} --leader --lose-volumes`,
    `  holdfast delete cluster ${name} --yes`,
    '',
  ].join('\n')
