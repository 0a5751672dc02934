import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../src/base/errors.ts'
import type { Host } from '../src/base/exec/host.ts'
import { retry } from '../src/base/until.ts'
import { initPid, killMachine } from '../src/clouds/local/machine/machine.ts'
import { get, isReady, type Node, type Target, targetIn } from '../test/e2e/support/client.ts'
import { restartHost, type TestHost } from '../test/e2e/support/ssh-hosts.ts'
import { startWriter, type Writes } from '../test/e2e/support/writer.ts'
import { parseUsage, usageScript } from './agent.ts'
import { type HostsCluster, withHostsCluster } from './hosts-cluster.ts'
import { type KubeadmCluster, withKubeadmCluster } from './kubeadm.ts'
import { type Bench, besideKubeadm, type Figure, type Measurement, timePeer } from './measurement.ts'
import { quietDisk } from './quiet-disk.ts'
import { loseLastMaster } from './replacement.ts'

/** The shortest that a declaration may have. */
const afterSeconds = 30
const requestTimeoutMs = 10_000
/** The client also writes for this long before and after a fault. */
const marginMs = 5_000
const adminConfig = '/etc/kubernetes/admin.conf'

interface Swap {
  dead: TestHost
  /** Both count from the end of the wait. */
  seconds: number
  removalSeconds: number[]
  writes: Writes
}

/** Megabytes of one agent. */
interface Memory {
  group: number
  peak: number
}

interface Round {
  swap: Swap
  /** Undefined if the hosts were not rebooted, or that failed. */
  reboot: Writes | undefined
  memory: Memory[]
}

/** Each round has a new cluster. Only the first one is also rebooted. */
export const hostsHealing: Measurement = {
  name: 'hosts-healing',
  title: 'A spare replaces a failed master on existing hosts, and all hosts reboot',
  async run(bench) {
    await bench.deleteCluster()
    const ours: Round[] = []
    const theirs: number[] = []
    for (let round = 1; round <= bench.rounds; round += 1) {
      bench.say(`round ${round}: kubeadm`)
      theirs.push(await timePeer(bench, () => withKubeadmCluster(bench, replaceWithKubeadm)))
      bench.say(`kubeadm: full recovery after ${theirs.at(-1)?.toFixed(1)} s\nround ${round}: Holdfast`)
      const hosts = { role: 'spare', spec } as const
      ours.push(await withHostsCluster(bench, hosts, (cluster) => measure(bench, cluster, round === 1)))
    }
    return figuresOf(ours, theirs)
  },
}

/** A client outside the cluster needs one address that outlasts every host. */
const sharedAddress = ({ address }: TestHost): string => address.replace(/\d+$/, '100')

const spec = (first: TestHost): object => ({
  balancer: { kind: 'vip', address: sharedAddress(first) },
  repair: { after: `${afterSeconds}s`, boot: '30s' },
})

async function measure(bench: Bench, cluster: HostsCluster, isRebooted: boolean): Promise<Round> {
  const { masters, fourth: spare } = cluster
  const hosts = [...masters, spare]
  const client = {
    ...targetIn(await masters[0].host.readFile(adminConfig)),
    server: `https://${sharedAddress(spare)}:6443`,
  }
  const memory = await memoryOf(bench, hosts)
  const swap = await swapMaster(bench, cluster, client)
  memory.push(...(await memoryOf(bench, hosts.toSpliced(hosts.indexOf(swap.dead), 1))))
  if (!isRebooted) return { swap, reboot: undefined, memory }
  try {
    bench.say(`${swap.dead.name} returns, and becomes the spare`)
    await restartHost(cluster.home, swap.dead)
    await cluster.untilValid()
    const { writes } = await whileWriting(client, () => rebootAll(bench, cluster))
    bench.say(`reboots: ${describeWrites(writes)}`)
    return { swap, reboot: writes, memory: [...memory, ...(await memoryOf(bench, hosts))] }
  } catch (error) {
    // The figures of the swap are still valid.
    bench.say(`the reboots failed: ${messageOf(error)}`)
    await cluster.showLogs()
    return { swap, reboot: undefined, memory }
  }
}

/** Kills the master that the client talks to. */
async function swapMaster({ say }: Bench, cluster: HostsCluster, client: Target): Promise<Swap> {
  const { masters, fourth: spare } = cluster
  const dead = await holderOf(sharedAddress(spare), masters)
  const survivor = masters[dead === masters[0] ? 1 : 0]
  await quietDisk()
  const { result, writes } = await whileWriting(client, async () => {
    say(`${new Date().toISOString()}: killing ${dead.name}`)
    const waitEndsMs = Date.now() + afterSeconds * 1000
    await killMachine(cluster.home, dead.machine)
    await sleep(waitEndsMs - Date.now())
    await untilFullStrength({ ...client, server: `https://${survivor.address}:6443` }, spare.host)
    return { waitEndsMs, seconds: (Date.now() - waitEndsMs) / 1000 }
  })
  const { waitEndsMs, seconds } = result
  say(`Holdfast: full recovery ${seconds.toFixed(1)} s after the wait; ${describeWrites(writes)}`)
  const { stdout } = await cluster.operator.holdfast(['events', cluster.operator.cluster, '--output=json'])
  const events = (JSON.parse(stdout) as { at: string; source: string; reason: string; message: string }[])
    .map((event) => ({ ...event, seconds: (Date.parse(event.at) - waitEndsMs) / 1000 }))
    .filter((event) => event.source === 'agent' && event.seconds > -afterSeconds)
  for (const event of events) say(`  at ${event.seconds.toFixed(1)} s: ${event.message}`)
  const removals = events.filter(({ reason }) => reason === 'EtcdMemberRemoved')
  return { dead, seconds, removalSeconds: removals.slice(0, 1).map((event) => event.seconds), writes }
}

async function holderOf(address: string, masters: readonly TestHost[]): Promise<TestHost> {
  for (const master of masters)
    if ((await master.host.run(['ip', '-o', '-4', 'address'])).stdout.includes(` ${address}/`)) return master
  throw new Error(`no master has the address ${address}`)
}

/** The clock does not wait for `kubeadm join` to end. */
async function replaceWithKubeadm(cluster: KubeadmCluster): Promise<number> {
  const client = targetIn(await cluster.masters[0].host.readFile(adminConfig))
  await quietDisk()
  const { result } = await whileWriting(client, async () => {
    const { beganMs, spare } = await loseLastMaster(cluster)
    const [seconds] = await Promise.all([
      untilFullStrength(client, spare.host).then(() => (performance.now() - beganMs) / 1000),
      cluster.join(spare),
    ])
    return seconds
  })
  return result
}

/**
 * Stops both clocks. kubeadm and Holdfast label a Node only once its member votes. The apiserver is asked on loopback,
 * because the address of Holdfast's master leads to a load balancer.
 */
async function untilFullStrength(api: Target, master: Host): Promise<void> {
  const own = [
    `--kubeconfig=${adminConfig}`,
    '--server=https://127.0.0.1:6443',
    '--tls-server-name=kubernetes',
  ]
  const probe = async (): Promise<void> => {
    const node = await get<Node>(api, `/api/v1/nodes/${master.name}`)
    if (!('node-role.kubernetes.io/control-plane' in node.metadata.labels))
      throw new Error(`${master.name} has not become a master`)
    if (!isReady(node)) throw new Error(`${master.name} is not Ready`)
    // The name of a process has at most 15 characters.
    for (const program of ['kube-controller', 'kube-scheduler']) await master.run(['pgrep', '-x', program])
    await master.run(['kubectl', ...own, 'get', '--raw=/readyz', '--request-timeout=2s'])
  }
  await retry(probe, { timeoutMs: 180_000, everyMs: 500 })
}

/** A test host ends when it reboots, so this starts it again, as its firmware would. */
async function rebootAll({ say }: Bench, { home, masters, fourth, follow }: HostsCluster): Promise<void> {
  const hosts = [...masters, fourth]
  const booted = new Set<TestHost>()
  let isOver = false
  const firmware = hosts.map(async (host) => {
    while (!isOver) {
      await sleep(500)
      if (await initPid(host.machine)) continue
      say(`${new Date().toISOString()}: ${host.name} boots`)
      booted.add(host)
      await restartHost(home, host).catch((error) => say(`${host.name} does not boot: ${messageOf(error)}`))
    }
  })
  try {
    await follow('host', 'reboot', '--all', '--validation-timeout=4m', '--yes')
  } finally {
    isOver = true
    await Promise.all(firmware)
  }
  if (booted.size < hosts.length) throw new Error(`only ${booted.size} of ${hosts.length} hosts rebooted`)
}

async function whileWriting<T>(
  client: Target,
  action: () => Promise<T>,
): Promise<{ result: T; writes: Writes }> {
  const writer = await startWriter(client, requestTimeoutMs, { retriesOnce: true })
  try {
    await sleep(marginMs)
    const result = await action()
    await sleep(marginMs)
    return { result, writes: await retry(() => writer.stop(), { timeoutMs: 30_000, everyMs: 1_000 }) }
  } finally {
    await writer.stop({ keep: true })
  }
}

const describeWrites = ({ sent, failed, lost, longestGapMs, failures }: Writes): string =>
  [`${sent} writes, ${failed} failed, ${lost.length} lost, longest gap ${longestGapMs} ms`, ...failures].join(
    '\n  ',
  )

async function memoryOf({ say }: Bench, hosts: readonly TestHost[]): Promise<Memory[]> {
  const read = async ({ name, host }: TestHost): Promise<Memory> => {
    const { pid, rssMb } = parseUsage((await host.run(['sh', '-c', usageScript])).stdout)
    const peakKb = /VmHWM:\s*(\d+)/.exec(await host.readFile(`/proc/${pid}/status`))?.[1]
    if (!peakKb || rssMb === 0) throw new Error(`the agent of ${name} does not run`)
    say(`agent of ${name}: ${rssMb} MB, peak ${Number(peakKb) / 1000} MB`)
    return { group: rssMb, peak: Number(peakKb) / 1000 }
  }
  // An agent restarts when its host gets another role.
  return Promise.all(hosts.map((host) => retry(() => read(host), { timeoutMs: 15_000, everyMs: 1_000 })))
}

function figuresOf(rounds: readonly Round[], theirs: number[]): Figure[] {
  const swaps = rounds.map(({ swap }) => swap)
  const reboots = rounds.flatMap(({ reboot }) => reboot ?? [])
  const none = (name: string, values: number[]): Figure => ({
    name,
    unit: '',
    values,
    judged: 'worst',
    atMost: 0,
  })
  const ofClient = (during: string, all: readonly Writes[]): Figure[] => [
    none(
      `${during}: acknowledged writes lost`,
      all.map(({ lost }) => lost.length),
    ),
    none(
      `${during}: failed requests after one retry`,
      all.map(({ failed }) => failed),
    ),
    {
      name: `${during}: longest gap between writes`,
      unit: 's',
      values: all.map(({ longestGapMs }) => longestGapMs / 1000),
      judged: 'median',
    },
  ]
  const megabytes = (name: string, of: keyof Memory): Figure => ({
    name,
    unit: 'MB',
    values: rounds.map(({ memory }) => Math.max(...memory.map((one) => one[of]))),
    judged: 'worst',
    atMost: 90,
  })
  const ours = swaps.map(({ seconds }) => seconds)
  return [
    ...besideKubeadm('from the end of the wait to full recovery', ours, theirs),
    {
      name: 'Holdfast, from the end of the wait until the failed member is removed',
      unit: 's',
      values: swaps.flatMap(({ removalSeconds }) => removalSeconds),
      judged: 'median',
    },
    ...ofClient(
      'failover',
      swaps.map(({ writes }) => writes),
    ),
    none('runs of `host reboot --all` that did not finish', [1 - reboots.length]),
    ...ofClient('`host reboot --all`', reboots),
    megabytes('the largest agent, whole cgroup', 'group'),
    megabytes('the largest agent, peak of its main process', 'peak'),
  ]
}
