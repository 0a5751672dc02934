import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { targetIn } from '../test/e2e/support/client.ts'
import { kubeadmCluster } from '../test/e2e/support/kubeadm-cluster.ts'
import { type Receiver, startReceiver } from '../test/e2e/support/receiver.ts'
import { allowOnBridge, type TestHost } from '../test/e2e/support/ssh-hosts.ts'
import { startWriter } from '../test/e2e/support/writer.ts'
import { accessKey, startMinio } from '../test/soak/destinations/servers.ts'
import { parseUsage, usageScript } from './agent.ts'
import { filledMb, fillThrough, withHosts } from './hosts-cluster.ts'
import { type Bench, type Figure, inSeconds, type Measurement } from './measurement.ts'
import { quietDisk } from './quiet-disk.ts'

/** Each follower takes its first backup after a minute, and then calls the heartbeat URL. */
const settleMs = 80_000
const sampleEveryMs = 5_000
const requestTimeoutMs = 10_000

export const protect: Measurement = {
  name: 'protect',
  title: 'Protecting three kubeadm masters, and their idle read-only agents with notifications',
  async run(bench) {
    await bench.deleteCluster()
    useAccessKey()
    return withHosts(bench, 3, async (masters, operator, home) => {
      const [first] = masters
      if (!first) throw new Error('no host has started')
      const target = targetIn(await kubeadmCluster(masters, { endpoint: first.address, masters: 3 }))
      const gateway = first.address.replace(/\d+$/, '1')
      const [server, receiver] = [await startMinio(gateway), await startReceiver(gateway)]
      try {
        await allowOnBridge(home, [Number(new URL(server.endpoint).port), receiver.port])
        const failures: number[] = []
        const protectOnce = async (): Promise<number> => {
          if (failures.length > 0) await operator.holdfast(['host', 'release', operator.cluster, '--yes'])
          await quietDisk()
          const writer = await startWriter(target, requestTimeoutMs)
          const run = await operator.holdfast([
            ...protection(operator, first, server.endpoint),
            ...notifying(receiver),
          ])
          failures.push((await writer.stop()).runs.length)
          bench.say(run.stderr)
          return run.seconds
        }
        const seconds: number[] = []
        for (let round = 1; round <= bench.rounds; round += 1) seconds.push(await protectOnce())
        const agents = await idleAgents(bench, masters)
        await fillThrough(first)
        return [
          { name: '`host protect`', unit: 's', values: seconds, judged: 'worst', atMost: 30 },
          inSeconds(`\`host protect\` with ${filledMb} MB in etcd`, [await protectOnce()]),
          { name: 'interruptions of a client', unit: '', values: failures, judged: 'worst', atMost: 0 },
          ...agents,
        ]
      } finally {
        receiver.stop()
        await server.stop()
      }
    })
  },
}

/** Call it before the operator's bench is opened. */
export function useAccessKey(): void {
  process.env['AWS_EC2_METADATA_DISABLED'] = 'true'
  process.env['HOLDFAST_BACKUPS_ACCESS_KEY_ID'] = accessKey.accessKeyId
  process.env['HOLDFAST_BACKUPS_SECRET_ACCESS_KEY'] = accessKey.secretAccessKey
}

export const protection = (
  { cluster, folder }: Bench,
  { address, ssh }: TestHost,
  endpoint: string,
): string[] => [
  ...['host', 'protect', `root@${address}`, `--identity=${ssh.identityFile}`, '--accept-new-host-keys'],
  ...[`--cluster=${cluster}`, '--backups=s3://backups/holdfast', `--endpoint=${endpoint}`],
  ...[`--key=${join(folder, 'backup.key')}`, '--yes'],
]

const notifying = ({ webhook, heartbeat }: Receiver): string[] => [
  `--notify=${webhook}`,
  `--heartbeat=${heartbeat}`,
]

async function idleAgents({ idleSeconds }: Bench, masters: readonly TestHost[]): Promise<Figure[]> {
  await sleep(settleMs)
  const watched = await Promise.all(
    masters.map(async ({ name, host }) => {
      const sample = async () => parseUsage((await host.run(['sh', '-c', usageScript])).stdout)
      const [first, beganMs] = [await sample(), performance.now()]
      let [last, peakMb] = [first, first.rssMb]
      while (performance.now() - beganMs < idleSeconds * 1000) {
        await sleep(sampleEveryMs)
        last = await sample()
        peakMb = Math.max(peakMb, last.rssMb)
      }
      if (first.pid === 0 || first.pid !== last.pid)
        throw new Error(`the agent on ${name} did not keep running`)
      return { peakMb, percent: (1e5 * (last.cpuSeconds - first.cpuSeconds)) / (performance.now() - beganMs) }
    }),
  )
  const [memory, cpu] = [watched.map(({ peakMb }) => peakMb), watched.map(({ percent }) => percent)]
  return [
    { name: 'peak resident memory of an agent', unit: 'MB', values: memory, judged: 'worst', atMost: 90 },
    { name: 'CPU usage of an agent (share of one core)', unit: '%', values: cpu, judged: 'worst', atMost: 1 },
  ]
}
