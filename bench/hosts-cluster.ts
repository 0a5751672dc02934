import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf } from '../src/base/errors.ts'
import { type Home, resolveHome } from '../src/base/system/home.ts'
import { retry } from '../src/base/until.ts'
import type { CheckResult } from '../src/control-plane/checks/check.ts'
import type { HostSpec } from '../src/spec/types.ts'
import { kubectl, sh } from '../test/e2e/support/administrator.ts'
import { startHosts, stopHosts, type TestHost } from '../test/e2e/support/ssh-hosts.ts'
import type { Bench, CommandRun } from './measurement.ts'
import { openBench } from './open-bench.ts'

/** Four test hosts, and an operator whose state store has no other cluster. */
export interface HostsCluster {
  home: Home
  masters: readonly [TestHost, TestHost, TestHost]
  /** The spare or the worker. */
  fourth: TestHost
  operator: Bench
  /** Has the operator's known hosts and shared connections. */
  sshFolder: string
  /** Writes the declaration of these four and more hosts. @returns its file */
  declare(spec: object, more?: readonly HostSpec[]): Promise<string>
  /** Runs a long command, and shows its progress. @throws Error if it fails */
  follow(...args: string[]): Promise<void>
  /** Waits until `validate` passes, and misses no worker or spare. */
  untilValid(): Promise<void>
  showLogs(): Promise<void>
}

const cluster = 'farm'
const commandTimeoutMs = 15 * 60_000

/** Starts hosts with kubeadm installed, and always removes them. */
export async function withHosts<T>(
  bench: Bench,
  count: number,
  action: (hosts: TestHost[], operator: Bench, home: Home) => Promise<T>,
): Promise<T> {
  const folder = join(bench.folder, 'hosts')
  const hostsHome = (): Home => resolveHome({ ...process.env, HOLDFAST_HOME: join(folder, 'machines') })
  const clear = async (): Promise<void> => {
    if (existsSync(folder)) await stopHosts(hostsHome())
    await rm(folder, { recursive: true, force: true })
  }
  // A killed run leaves its hosts behind.
  await clear()
  try {
    const [home, operator] = [hostsHome(), await openBench({ ...bench, folder, cluster })]
    bench.say(`starting ${count} hosts`)
    const names = [...'abcd'.slice(0, count)].map((letter) => `host-${letter}`)
    const hosts = await startHosts({ names, home })
    try {
      return await action(hosts, operator, home)
    } catch (error) {
      bench.say(messageOf(error))
      await showLogs(operator, hosts)
      throw error
    }
  } finally {
    await clear()
  }
}

export const adopt = ({ holdfast, cluster }: Bench, { address, ssh }: TestHost): Promise<unknown> =>
  holdfast([
    ...['host', 'adopt', `root@${address}`, `--identity=${ssh.identityFile}`],
    ...[`--name=${cluster}`, '--accept-new-host-keys'],
  ])

/** How much etcd data the large input of a measurement on hosts has. */
export const filledMb = 100
const objectBytes = 750_000

/** Adds ConfigMaps of random data, with the master's own kubectl. */
export async function fillThrough(master: TestHost, megabytes = filledMb): Promise<void> {
  for (let index = 0; index * objectBytes < megabytes * 1e6; index += 1) {
    await sh(master, `head -c ${objectBytes} /dev/urandom >/root/filling`)
    await kubectl(master, 'create', 'configmap', `filling-${index}`, '--from-file=/root/filling')
  }
}

/** Creates a cluster with three masters, and always removes its hosts. */
export const withHostsCluster = <T>(
  bench: Bench,
  { role, spec }: { role: 'spare' | 'node'; spec(first: TestHost): object },
  action: (cluster: HostsCluster) => Promise<T>,
): Promise<T> =>
  withHosts(bench, 4, async (hosts, operator, home) => {
    const opened = describeCluster(home, hosts, role, operator)
    const file = await opened.declare(spec(opened.masters[0]))
    await operator.holdfast(['create', '-f', file, '--accept-new-host-keys'])
    await opened.follow('update', 'cluster', cluster, '--yes')
    await opened.untilValid()
    return action(opened)
  })

function describeCluster(
  home: Home,
  hosts: readonly TestHost[],
  role: HostSpec['role'],
  operator: Bench,
): HostsCluster {
  const [first, second, third, fourth] = hosts
  if (!first || !second || !third || !fourth) throw new Error('fewer than four hosts have started')
  return {
    home,
    masters: [first, second, third],
    fourth,
    operator,
    sshFolder: join(operator.folder, 'home', 'ssh'),
    async declare(fields, more = []) {
      const real = hosts.map(({ name, ssh }) => ({
        name,
        role: name === fourth.name ? role : 'master',
        ...ssh,
      }))
      const spec = { hosts: [...real, ...more], addons: { storage: false, metricsServer: false }, ...fields }
      const file = join(operator.folder, `${cluster}.yaml`)
      const metadata = { name: cluster }
      await writeFile(
        file,
        JSON.stringify({ apiVersion: 'holdfast.dev/v1', kind: 'Cluster', metadata, spec }),
      )
      return file
    },
    follow: (...args) => follow(operator, args),
    async untilValid() {
      await operator.holdfast(['export', 'backup-key'])
      await retry(() => validate(operator, role === 'spare'), { timeoutMs: 180_000, everyMs: 3_000 })
    },
    showLogs: () => showLogs(operator, hosts),
  }
}

async function follow({ say, start }: Bench, args: readonly string[]): Promise<void> {
  const [command, began] = [`holdfast ${args.join(' ')}`, performance.now()]
  say(`$ ${command}`)
  const child = start(args)
  child.stdout.pipe(process.stderr)
  const timer = setTimeout(() => child.kill('SIGKILL'), commandTimeoutMs)
  const [code, signal] = await once(child, 'close').finally(() => clearTimeout(timer))
  const seconds = Math.round((performance.now() - began) / 1000)
  if (code !== 0) throw new Error(`\`${command}\` ended with ${code ?? signal} after ${seconds} s`)
  say(`that took ${seconds} s`)
}

/** @throws Error with the checks that do not pass */
export async function validate(
  { holdfast }: Bench,
  needsSpare = false,
): Promise<CommandRun & { checks: CheckResult[] }> {
  // A measurement needs these to pass without a note.
  const strictChecks = ['workers-ready', ...(needsSpare ? ['healing'] : [])]
  const run = await holdfast(['validate', 'cluster', cluster, '--quick', '--output=json'], { mayFail: true })
  const { checks }: { checks?: CheckResult[] } = JSON.parse(run.stdout || '{}')
  if (!checks) throw new Error(`\`validate\` ended with ${run.exitCode}: ${run.stdout}${run.stderr}`)
  const failed = checks.filter(({ name, ok, note }) => !ok || (note && strictChecks.includes(name)))
  if (failed.length === 0) return { ...run, checks }
  const reasons = failed.map(({ title, reason }) => `${title}: ${reason.slice(0, 1_000)}`)
  throw new Error(`\`validate\` says: ${reasons.join('\n')}`)
}

async function showLogs({ say }: Bench, hosts: readonly TestHost[]): Promise<void> {
  for (const { name, host } of hosts) {
    const log = await host
      .run(['journalctl', '--no-pager', '--lines=30', '--unit=holdfast-*'])
      .then(({ stdout }) => stdout, messageOf)
    say(`-- ${name}\n${log.replaceAll(/^(.{300}).+/gm, '$1…')}`)
  }
}
