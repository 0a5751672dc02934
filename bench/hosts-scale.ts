import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf, type Problem } from '../src/base/errors.ts'
import { localHost } from '../src/base/exec/local.ts'
import { retry } from '../src/base/until.ts'
import { kubeApi } from '../src/kube/api/api.ts'
import { parseKubeconfig } from '../src/state/pki/kubeconfig.ts'
import { type HostsCluster, validate, withHostsCluster } from './hosts-cluster.ts'
import { type Bench, type Figure, growth, type Measurement } from './measurement.ts'
import { connectStandIns, type StandIn, standInsOn, startStandIns } from './stand-in-hosts.ts'
import { standInNodes } from './stand-in-nodes.ts'

const [few, many] = [10, 100]
const scale = { few, many, of: 'hosts', unit: 's', atMost: 2 } as const
const realHosts = 4

/** Seconds, by the name of a figure. */
type Times = Map<string, number[]>

/** One cluster grows from 10 to 100 hosts. It has three masters and one real worker, in which the others run. */
export const hostsScale: Measurement = {
  name: 'hosts-scale',
  title: `\`validate --quick\` and a plan with ${few} and ${many} existing hosts`,
  async run(bench) {
    await bench.deleteCluster()
    return withHostsCluster(bench, { role: 'node', spec: () => ({}) }, async (cluster) => {
      const { masters, fourth: worker } = cluster
      const file = '/etc/kubernetes/admin.conf'
      const admin = parseKubeconfig(await masters[0].host.readFile(file), file)
      const api = kubeApi({ ...admin, server: `https://${masters[0].address}:6443`, timeoutMs: 20_000 })
      const nodes = standInNodes(api, worker.name, bench.say)
      const all = standInsOn(worker.ssh, many - realHosts)
      const timesWith = async (hosts: number, before: number): Promise<Times> => {
        const added = all.slice(before - realHosts, hosts - realHosts)
        bench.say(`starting ${added.length} stand-ins`)
        await startStandIns(worker.host, added, cluster.sshFolder)
        await nodes.add(added)
        await declareStandIns(cluster, all.slice(0, hosts - realHosts))
        return timeCommands(bench, cluster, hosts)
      }
      try {
        return figuresOf(await timesWith(few, realHosts), await timesWith(many, few))
      } finally {
        await nodes.stop()
        api.close()
      }
    })
  },
}

/** The masters' agents have a copy of the declaration, so they get the new one. */
async function declareStandIns(cluster: HostsCluster, standIns: readonly StandIn[]): Promise<void> {
  const { operator } = cluster
  const hosts = standIns.map(({ name, ssh }) => ({ name, role: 'node' as const, ...ssh }))
  const file = await cluster.declare({}, hosts)
  // These plans have steps, so they observe every host. So many new Nodes can make the apiservers unready for a while.
  async function apply(): Promise<void> {
    await connectStandIns(standIns, cluster.sshFolder)
    const { stdout } = await operator.holdfast(['replace', '-f', file, '--output=json'])
    refuseUnlessClean(stdout, ({ nodes = [] }) =>
      nodes.some((name) => hosts.some((one) => one.name === name)),
    )
    await cluster.follow('update', 'cluster', operator.cluster, '--yes')
  }
  await retry(apply, { timeoutMs: 90_000, everyMs: 10_000 }, (error) => {
    operator.say(`retrying: ${messageOf(error)}`)
    return false
  })
  await cluster.untilValid()
}

interface Step {
  where: string
  reason: string
  nodes?: string[]
}

/** @throws Error for such a step, an error, or a warning about a host. An unreachable worker is only a warning. */
function refuseUnlessClean(json: string, isUnexpected: (step: Step) => boolean): void {
  const { steps, problems }: { steps: Step[]; problems: Problem[] } = JSON.parse(json)
  const found = [
    ...steps.filter(isUnexpected).map(({ where, reason }) => `${where}: ${reason}`),
    ...problems
      .filter(({ severity, path }) => severity === 'error' || /(^|\.)(host|stand-in)-/.test(path))
      .map(({ path, message }) => `${path}: ${message}`),
  ]
  if (found.length > 0)
    throw new Error(`the plan has ${found.length} unexpected entries:\n${found.slice(0, 5).join('\n')}`)
}

async function timeCommands(
  bench: Bench,
  { operator, sshFolder }: HostsCluster,
  hosts: number,
): Promise<Times> {
  const commands = {
    async '`validate --quick`'(): Promise<number> {
      const { checks, seconds } = await validate(operator)
      const workers = checks.find(({ name }) => name === 'workers-ready')?.reason
      if (workers !== `${hosts - 3} workers`)
        throw new Error(`with ${hosts} hosts, \`validate\` finds ${workers}`)
      return seconds
    },
    async 'a plan'(): Promise<number> {
      const { stdout, seconds } = await operator.holdfast([
        'update',
        'cluster',
        operator.cluster,
        '--output=json',
      ])
      refuseUnlessClean(stdout, () => true)
      return seconds
    },
  }
  const times: Times = new Map()
  for (let round = 1; round <= bench.rounds; round += 1)
    for (const [command, run] of Object.entries(commands)) {
      await closeConnections(sshFolder)
      for (const name of [`${command} with new connections`, `${command} with open connections`]) {
        const seconds = await run()
        times.set(name, [...(times.get(name) ?? []), seconds])
        const { length } = await connectionsIn(sshFolder)
        bench.say(`${hosts} hosts, round ${round}: ${name}: ${seconds.toFixed(2)} s, ${length} connections`)
      }
    }
  return times
}

const connectionsIn = async (folder: string): Promise<string[]> =>
  (await readdir(folder, { withFileTypes: true })).flatMap((entry) =>
    entry.isSocket() ? join(folder, entry.name) : [],
  )

/** Holdfast's shared connections stay open for a minute after a command. One may have just ended by itself. */
async function closeConnections(folder: string): Promise<void> {
  for (const socket of await connectionsIn(folder))
    await localHost()
      .run(['ssh', '-S', socket, '-O', 'exit', 'localhost'])
      .catch(() => {})
}

const figuresOf = (small: Times, large: Times): Figure[] =>
  [...small].flatMap(([name, before]) => growth(name, [before, large.get(name) ?? []], scale))
