import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { asStep, type Report } from '../../common/events.ts'
import { commitWholeLog } from '../../etcd/wal.ts'
import { download } from '../../hosts/download.ts'
import type { Host } from '../../hosts/host.ts'
import { planConversion } from '../../plan/convert.ts'
import { revisionsPerGeneration } from '../../quorum/records.ts'
import type { FolderCopy, OwnSource } from '../own-etcd.ts'
import { changeHosts } from './change-hosts.ts'
import { restartKubelet } from './endpoint.ts'
import { runningTools } from './etcd-tools.ts'
import type { SeenCluster } from './look.ts'
import { compareMembers } from './members.ts'
import * as scripts from './rebuild-scripts.ts'
import { type Seat, withLog } from './surviving-data.ts'
import { retry, type Work } from './work.ts'

/** Long enough for a database of several gigabytes. */
const copyTimeoutMs = 20 * 60_000
const startTimeoutMs = 5 * 60_000
const snapshotFile = `${scripts.workFolder}/snapshot.db`

const sh = (host: Host, script: string, ...words: string[]): Promise<string> =>
  host.run(['sh', '-c', script, 'sh', ...words], { timeoutMs: copyTimeoutMs }).then(({ stdout }) => stdout)

/**
 * Gives all these masters the data of one copy. None starts before every one of them has it, so members with old data
 * never meet. If it is killed, a repetition begins again from what is there.
 */
export async function rebuildEtcd(
  seats: readonly Seat[],
  from: OwnSource,
  generation: number,
  report: Report,
): Promise<void> {
  const step = <T>(id: string, title: string, action: () => Promise<T>) => asStep(report, id, title, action)
  const onAll = <T>(action: (seat: Seat) => Promise<T>): Promise<T[]> => Promise.all(seats.map(action))
  const stop = () =>
    step('stop', 'Stop the control planes', () => onAll(({ host }) => sh(host, scripts.stopScript)))
  const scratch = await mkdtemp(join(tmpdir(), 'holdfast-etcd-'))
  try {
    let file = join(scratch, 'snapshot.db')
    if ('file' in from) file = from.file
    else {
      await stop()
      await step('copy', `Read the data of ${from.where}`, () => snapshotOf(seats, from, file))
    }
    await step('prepare', 'Prepare the new data', async () => {
      const token = `${generation}-${randomBytes(8).toString('hex')}`
      await onAll((seat) =>
        prepare(seats, seat, file, [
          `--initial-cluster-token=${token}`,
          // Clients that watched the old data must read everything again.
          `--bump-revision=${(generation - from.generation) * revisionsPerGeneration}`,
        ]),
      )
    })
    if ('file' in from) await stop()
    await step('place', 'Put the new data in place', async () => {
      const kept = await onAll(({ host, dataFolder }) => sh(host, scripts.placeScript, dataFolder))
      for (const [index, folder] of kept.entries())
        if (folder)
          report({
            type: 'note',
            message: `${seats[index]?.host.name} keeps its old data in ${folder.trim()}`,
          })
    })
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
  await startMasters(seats, report)
}

async function prepare(seats: readonly Seat[], seat: Seat, file: string, options: string[]): Promise<void> {
  const { host, name, peerUrl, dataFolder } = seat
  await host.upload(file, snapshotFile)
  const words = [
    `--name=${name}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
    `--initial-cluster=${seats.map((one) => `${one.name}=${one.peerUrl}`).join(',')}`,
    '--mark-compacted',
    ...options,
  ]
  await sh(host, scripts.restoreScript, dataFolder, ...words)
}

/**
 * A write can be acknowledged before the survivor learns that it was committed. So its whole log counts. The log is
 * changed on this computer, because hosts have no program for it.
 */
async function snapshotOf(seats: readonly Seat[], from: FolderCopy, file: string): Promise<void> {
  const host = seats.find((seat) => seat.host.name === from.where)?.host
  if (!host) throw new Error(`${from.where} no longer answers`)
  await sh(host, scripts.copyScript, from.folder)
  const copy = `${scripts.workFolder}/copy`
  await withLog(host, copy, async (local, newest) => {
    await commitWholeLog(local)
    await host.upload(join(local, newest), `${copy}/${newest}`)
  })
  await sh(host, scripts.aloneScript)
  await download(host, snapshotFile, file)
}

const healthyScript = `${retry}
healthy() { ( ${runningTools}
etcdctl --command-timeout=5s endpoint health ); }
pause=1
retry 120 healthy`

const readyScript = `${retry}
pause=1
retry 180 kubectl --kubeconfig=/etc/kubernetes/admin.conf --request-timeout=2s get --raw /readyz`

/** etcd first. Controllers follow once the API answers. */
export async function startMasters(seats: readonly Seat[], report: Report): Promise<void> {
  const onAll = (action: (host: Host) => Promise<unknown>) =>
    Promise.all(seats.map(({ host }) => action(host)))
  const wait = (script: string) => (host: Host) =>
    host.run(['sh', '-c', script], { timeoutMs: startTimeoutMs })
  await asStep(report, 'start', 'Start the control planes', async (progress) => {
    await onAll((host) => sh(host, scripts.startScript, 'etcd'))
    progress('etcd')
    await onAll(wait(healthyScript))
    await onAll((host) => sh(host, scripts.startScript, 'kube-apiserver'))
    progress('apiservers')
    await onAll(wait(readyScript))
    await onAll((host) => sh(host, scripts.startScript, 'kube-controller-manager', 'kube-scheduler'))
    // The data may not have the node, and kubelet registers it only when it starts.
    await onAll(restartKubelet)
    await onAll((host) => sh(host, scripts.removeWork))
  })
}

/** Does what the masters still lack, for example their label if the data did not have it. */
export const completeMasters = (work: Work, wanted: readonly string[], report: Report): Promise<void> =>
  asStep(report, 'complete', 'Compare and complete the masters', async (progress) => {
    const seen = await lookUntilListed(work, wanted)
    const isConverted = seen.nodes.some(({ endpointAddress }) => endpointAddress !== undefined)
    const steps = isConverted ? planConversion(seen, wanted, work.cluster.spec.balancer) : []
    for (const next of steps) {
      progress(next.where)
      await changeHosts({ ...work, wanted, progress }, next)
    }
    if (steps.length === 0) await compareMembers(work)
  })

async function lookUntilListed(work: Work, names: readonly string[]): Promise<SeenCluster> {
  const until = performance.now() + startTimeoutMs
  for (;;) {
    const seen = await work.look()
    const missing = names.filter((name) => !seen.nodes.some((node) => node.name === name))
    if (missing.length === 0) return seen
    if (performance.now() > until) throw new Error(`${missing.join(', ')} did not register again`)
    await sleep(1_000)
  }
}
