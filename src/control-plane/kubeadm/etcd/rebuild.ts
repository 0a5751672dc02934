import { randomBytes } from 'node:crypto'
import { stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { hasCode, messageOf, messageWithRemedy, succeeds } from '../../../base/errors.ts'
import { asStep, type Report, warn } from '../../../base/events.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { withTemporaryFolder } from '../../../base/system/files.ts'
import { retry } from '../../../base/until.ts'
import { planConversion } from '../../../core/plan/convert.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import { revisionsPerGeneration } from '../../../core/quorum/records.ts'
import { findNewerCopy } from '../../../core/quorum/recovery.ts'
import { leaveLostNodes } from '../../../kube/drain/lost-nodes.ts'
import type { EtcdMember } from '../../../kube/etcd/client.ts'
import { viewEtcd } from '../../../kube/etcd/view.ts'
import { setNodeAside } from '../../../kube/kubeadm/former-nodes.ts'
import type { Component } from '../../../kube/kubeadm/static-pod.ts'
import { reservedFormat } from '../../../state/store/marks.ts'
import { type DataCopy, type LostEtcd, type RebuildContext, recoveryOutdated } from '../../control-plane.ts'
import type { MemberFiles } from '../agent/backups/copies.ts'
import { recoveryKey, recoveryRecordFormat } from '../host/healing-records.ts'
import { manifestsFolder, recoverySnapshot, reservedFile, stoppedManifests } from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import { withTaints } from '../plan/taints.ts'
import { changeHosts } from '../steps/change-hosts.ts'
import { provideMemberTools } from '../steps/etcd-tools.ts'
import { compareData } from '../steps/members.ts'
import { type StepContext, untilReady } from '../steps/step-context.ts'
import { fetchSnapshot } from './fetch-snapshot.ts'
import { fetchSalvage } from './salvage.ts'

/** A reachable host that has, or had, an etcd member. */
export type Survivor = MemberFiles & { host: SshHost }

/** A member's data in a directory on a host. */
export type FolderCopy = DataCopy & { folder: string }

type Peer = Pick<MemberFiles, 'name' | 'peerUrl'>

/** The value of etcd's flag. Pure. */
export const initialCluster = (peers: readonly Peer[]): string =>
  peers.flatMap(({ name, peerUrl }) => peerUrl.split(',').map((url) => `${name}=${url}`)).join(',')

/** A member's entry in a member list. Pure. */
export const entryOf = (
  { peerUrl }: Pick<Peer, 'peerUrl'>,
  members: readonly EtcdMember[],
): EtcdMember | undefined =>
  members.find(({ peerUrls }) => peerUrls.some((url) => peerUrl.split(',').includes(url)))

interface Rebuilding {
  context: StepContext
  report: Report
  survivors: readonly Survivor[]
  /** Masters and spares that the survey could not reach. */
  absent: readonly SshHost[]
  /** The other reachable hosts, including spares. */
  workers: readonly SshHost[]
  /** The hosts that the operator has named as gone, and that cannot be reached. */
  lost: readonly string[]
  /** The only voter serves an almost empty cluster, so its quorum means nothing. */
  isGutted?: boolean
  /** Set if the members are systemd services. */
  external?: External | undefined
}

interface External {
  /** The reachable masters, with or without a member. */
  masters: readonly SshHost[]
  /** An earlier attempt has left something stopped. */
  wasStopped: boolean
}

/** The masters that have no member among the survivors. */
const otherMasters = ({ survivors, external }: Rebuilding): SshHost[] =>
  (external?.masters ?? []).filter(({ name }) => !survivors.some(({ host }) => host.name === name))

export const withoutEtcd: readonly Component[] = masterManifests.filter((one) => one !== 'etcd')

const starting = { timeoutMs: 5 * 60_000, everyMs: 1_000 }

/** Applies a recovery decision. If it is interrupted, a rerun resumes from the current state. */
export async function rebuildOnHosts(
  rebuilding: Rebuilding,
  lost: LostEtcd,
  dependencies: RebuildContext,
): Promise<void> {
  const [{ survivors }, { decision }] = [rebuilding, lost]
  await dependencies.refuseLostLock()
  if (decision.do === 'rebuild') await replaceData(rebuilding, lost, decision.generation, dependencies)
  const newest = Math.max(...survivors.flatMap(({ copies }) => copies.map(({ generation }) => generation)))
  // A host that was offline during the rebuild still has old data. It rejoins as a new master.
  const isCurrent = ({ copies }: Survivor): boolean =>
    decision.do === 'rebuild' ||
    copies.some(({ kind, generation }) => kind === 'member' && generation === newest)
  await startControlPlanes(rebuilding, survivors.filter(isCurrent))
  if (rebuilding.lost.length > 0) await leaveLostHosts(rebuilding)
  await (rebuilding.external ? completeMembers : completeMasters)(rebuilding)
}

/** Restores one copy on all survivors. None starts until all have it, so members with old data never meet. */
async function replaceData(
  rebuilding: Rebuilding,
  { copies, decision: { from } }: LostEtcd,
  generation: number,
  { withSnapshot, backupKey, checkOldData, isRollback, salvage }: RebuildContext,
): Promise<void> {
  const { context, report, survivors, workers, external } = rebuilding
  const { agents, masters } = context
  const onAll = <T>(action: (survivor: Survivor) => Promise<T>): Promise<T[]> =>
    Promise.all(survivors.map(action))
  const mayRegainQuorum = !isRollback && !rebuilding.isGutted
  const stop = (): Promise<unknown> =>
    asStep(report, 'stop', 'Stop the control planes', async () => {
      // The first check spares a cluster that works again. The second reads the final logs.
      if (mayRegainQuorum) await refuseIf(rebuilding, await whyPlanOutdated(rebuilding))
      // A former master that has just come back online could help another one keep the old cluster running.
      const manifest = `${manifestsFolder}/etcd.yaml`
      const former = mapLimit(external ? [] : workers, hostsAtOnce, async (host) => {
        try {
          if ((await readFiles(host, [manifest])).has(manifest)) await agents.run(host, 'stop-control-plane')
        } catch (error) {
          if (host.name === from.where || masters.some(({ name }) => name === host.name)) throw error
          warn(report, `Check that no etcd member is running on ${host.name}. ${messageWithRemedy(error)}`)
        }
      })
      await Promise.all([
        former,
        onAll(({ host }) => agents.run(host, 'stop-control-plane', { hasService: external !== undefined })),
        // Their caches would outlive the data.
        ...otherMasters(rebuilding).map((host) => agents.run(host, 'stop-control-plane')),
      ])
      if (mayRegainQuorum) await refuseIf(rebuilding, await whyDataNewer(rebuilding, copies, from), true)
    })
  const flags = [
    `--initial-cluster=${initialCluster(survivors)}`,
    `--initial-cluster-token=${generation}-${randomBytes(8).toString('hex')}`,
    // Clients that watched the old data must relist.
    `--bump-revision=${(generation - from.generation) * revisionsPerGeneration}`,
    '--mark-compacted',
  ]
  const prepare = (file: string): Promise<unknown> =>
    asStep(report, 'prepare', 'Prepare the new data', async () => {
      const { size: sizeBytes } = await stat(file)
      await onAll(async ({ host, unmounted }) => {
        if (unmounted) await agents.run(host, 'forget-disk')
        await agents.run(host, 'check-room', { sizeBytes })
      })
      const attempts = survivors.map(async ({ host, name, peerUrl }) => {
        await host.upload(file, recoverySnapshot)
        await agents.run(host, 'prepare-data', {
          flags: [`--name=${name}`, `--initial-advertise-peer-urls=${peerUrl}`, ...flags],
        })
      })
      if ((await Promise.allSettled(attempts)).some(({ status }) => status === 'rejected'))
        await onAll(({ host }) => agents.run(host, 'discard-data').catch(() => {}))
      await Promise.all(attempts)
    })
  if (from.backup) {
    await withSnapshot(from.backup, prepare)
    await stop()
  } else {
    const source = [...survivors.map(({ host }) => host), ...workers].find(({ name }) => name === from.where)
    if (!source) throw new Error(`${from.where} is no longer reachable`)
    // A former master that still has its manifest replays its log too.
    if (from.isOnWorker) await provideMemberTools(context, source)
    await stop()
    await withScratchFile(async (file) => {
      await asStep(report, 'copy', `Read the etcd data on ${from.where}`, async () => {
        const { folder } = from as FolderCopy
        if (from.unreadable) {
          // The member may have run since the preview.
          const { isExact } = await fetchSalvage(context, source, { folder, omit: salvage?.omit ?? [] }, file)
          const isAccepted = isExact || salvage?.isExact === false
          return refuseIf(rebuilding, isAccepted ? undefined : 'its salvage is no longer exact', true)
        }
        await fetchSnapshot(context, source, folder, file, await backupKey())
      })
      // It may predate a change of keys or settings.
      if (from.kind !== 'member' || from.isOnWorker)
        await checkOldData(file, from.where).catch(async (error: unknown) => {
          await giveUp(rebuilding, true)
          throw error
        })
      await prepare(file)
    })
  }
  await reserve(rebuilding, generation)
  // Members that were unreachable may have returned during the copy.
  if (!isRollback) await refuseIf(rebuilding, await whyPlanOutdated(rebuilding), true)
  await asStep(report, 'place', 'Activate the new data', async () => {
    const held = salvage?.isExact === false ? (external?.masters ?? survivors.map(({ host }) => host)) : []
    await Promise.all(held.map((host) => agents.run(host, 'hold-controller-manager')))
    await onAll(async ({ host }) => {
      const folder = await agents.run(host, 'place-data')
      if (folder) report({ type: 'note', message: `${host.name} keeps its old data in ${folder}` })
    })
  })
}

/** Also records the generation on the other hosts, because the next recovery may reach none of these masters. */
async function reserve({ survivors, workers }: Rebuilding, main: number): Promise<void> {
  const write = (host: SshHost): Promise<void> =>
    host.writeFile(reservedFile, reservedFormat.write({ generations: { main } }))
  await Promise.all(survivors.map(({ host }) => write(host)))
  await mapLimit(workers, hostsAtOnce, (host) => succeeds(write(host)))
}

async function whyPlanOutdated({ context, absent }: Rebuilding): Promise<string | undefined> {
  const [back, isServing] = await Promise.all([
    Promise.all(absent.map(async (host) => ((await succeeds(host.run(['true'], probe))) ? host.name : []))),
    context.etcd().then(
      async ({ clients, masters }) =>
        (await viewEtcd(clients, masters, 'main')).statuses.some(({ serves }) => serves),
      () => false,
    ),
  ])
  if (isServing) return 'etcd has quorum again'
  // Nothing would stop it, and it may have brought its data with it.
  return back.flat().length > 0 ? `${back.flat().join(', ')} can be reached again` : undefined
}

const probe = { timeoutMs: 5_000 }

/** Call it once the members have stopped. The source may have grown, because it is read afterwards. */
async function whyDataNewer(
  { context, survivors }: Rebuilding,
  planned: readonly DataCopy[],
  from: DataCopy,
): Promise<string | undefined> {
  const asked = survivors.map(async ({ host }) =>
    ((await context.agents.run(host, 'copies'))?.copies ?? []).map((copy) => ({ ...copy, where: host.name })),
  )
  const now = (await Promise.all(asked)).flat()
  const source = now.filter(
    ({ where, folder }) => where === from.where && folder === (from as FolderCopy).folder,
  )
  const newer = findNewerCopy([...planned, ...source], now)
  return newer && `etcd on ${newer.where} has writes that the new data lacks`
}

/** @throws HoldfastError `recovery-outdated`, after `giveUp` */
async function refuseIf(rebuilding: Rebuilding, why: string | undefined, hasStopped = false): Promise<void> {
  if (!why) return
  await giveUp(rebuilding, hasStopped)
  throw recoveryOutdated(rebuilding.context.cluster.metadata.name, why)
}

/** Discards the new data, and restarts what only this recovery has stopped. */
async function giveUp(rebuilding: Rebuilding, hasStopped: boolean): Promise<void> {
  const { context, survivors, external } = rebuilding
  const members = survivors.map(({ host }) => host)
  await Promise.all(members.map((host) => context.agents.run(host, 'discard-data')))
  const wasStopped = external?.wasStopped || survivors.some(({ isStopped, isSpare }) => isStopped || isSpare)
  if (!hasStopped || wasStopped) return
  async function resume(host: SshHost, pods: readonly Component[]): Promise<void> {
    await context.agents.run(host, 'resume-pods', { pods })
    await context.agents.run(host, 'end-recovery')
  }
  await Promise.all([
    ...members.map((host) => resume(host, masterManifests)),
    ...otherMasters(rebuilding).map((host) => resume(host, withoutEtcd)),
  ])
}

const withScratchFile = (use: (file: string) => Promise<void>): Promise<void> =>
  withTemporaryFolder(join(tmpdir(), 'holdfast-etcd-'), (folder) => use(join(folder, 'snapshot.db')))

/** The agents reclaim space in a full etcd later. Masters that were offline then stay as is until the next update. */
function unlessFull(error: unknown): void {
  if (!hasCode(error, 'etcd-no-space')) throw error
}

/** Starts etcd first, and the controllers once the API responds. */
const startControlPlanes = (rebuilding: Rebuilding, members: readonly Survivor[]): Promise<void> =>
  asStep(rebuilding.report, 'start', 'Start the control planes', async (progress) => {
    const { context, external } = rebuilding
    const hosts = members.map(({ host }) => host)
    const masters = external?.masters ?? hosts
    const resume = (on: readonly SshHost[], ...pods: Component[]): Promise<unknown> =>
      Promise.all(on.map((host) => context.agents.run(host, 'resume-pods', { pods })))
    await resume(hosts, 'etcd')
    progress('etcd')
    await retry(async () => {
      const { clients, masters: started, members: listed } = await context.etcd()
      const late = members.find((one) => entryOf(one, listed)?.clientUrls.length === 0)
      if (late) throw new Error(`etcd on ${late.host.name} has not started`)
      const rebuilt = started
        .filter(({ id, address }) => members.some((one) => one.host.name === id || one.address === address))
        .map((master) => clients.of(master, 'main'))
      const [list] = await Promise.all(rebuilt.map((member) => member.memberList()))
      if (list)
        await rebuilt[0]
          ?.put(recoveryKey, recoveryRecordFormat.write({ clusterId: list.clusterId }))
          .catch(unlessFull)
    }, starting)
    await resume(masters, 'kube-apiserver')
    progress('apiservers')
    await Promise.all(masters.map((host) => untilReady({ ...context, progress }, host)))
    await resume(masters, 'kube-controller-manager', 'kube-scheduler')
    const all = [...hosts, ...masters.filter(({ name }) => !hosts.some((host) => host.name === name))]
    await Promise.all(all.map((host) => context.agents.run(host, 'end-recovery')))
  })

/** Whether the controller-manager is stopped on all these masters, as after an inexact salvage. */
export async function holdsControllers(masters: readonly SshHost[]): Promise<boolean> {
  const held = `${stoppedManifests}/kube-controller-manager.yaml`
  const all = await Promise.all(masters.map((host) => readFiles(host, [held])))
  return all.every((files) => files.has(held))
}

/** A failure only warns, because the comparison of the applications shows whether it matters. */
const leaveLostHosts = ({ context, report, lost, survivors, external }: Rebuilding): Promise<void> =>
  asStep(report, 'leave', `Replace stateless pods on ${lost.join(', ')}`, async () => {
    try {
      // Nothing would replace them, and a salvaged pod may be all that is left of its Deployment.
      if (await holdsControllers(external?.masters ?? survivors.map(({ host }) => host)))
        return warn(report, `Pods stay on ${lost.join(', ')}, because the controller-manager is stopped.`)
      const replaced = await leaveLostNodes(await context.api(), lost)
      if (replaced.length > 0) report({ type: 'note', message: `Replaced ${replaced.join(', ')}` })
    } catch (error) {
      const remedy = '`holdfast host gone HOST --yes` frees all pods of a lost host.'
      warn(report, `Pods may stay on a lost host: ${messageOf(error)}. ${remedy}`)
    }
  })

const completeMembers = ({ context, report }: Rebuilding): Promise<void> =>
  asStep(report, 'complete', 'Verify the etcd members', async () => {
    const { clients, masters } = await context.etcd()
    const { statuses } = await viewEtcd(clients, masters, 'main')
    // A member that rejoins afterwards has nothing to compare yet.
    if (statuses.every(({ serves }) => serves)) await compareData(context)
  })

/** Nodes whose hosts were reinstalled. Steps would fail there, and an update only joins hosts that have no Node. Pure. */
export const wipedNodes = (facts: ObservedCluster['facts'], hosts: readonly { name: string }[]): string[] =>
  hosts
    .map(({ name }) => name)
    .filter((name) =>
      facts.get(name)?.files.every((file) => file !== 'kubelet.conf' && file !== 'pki/ca.crt'),
    )

/** Runs any remaining conversion steps, such as labeling a master if the restored data is missing its label. */
const completeMasters = ({ context, report, survivors }: Rebuilding): Promise<void> =>
  asStep(report, 'complete', 'Verify and reconcile the masters', async (progress) => {
    const wanted = survivors.map(({ host }) => host.name)
    const observed = await retry(async (): Promise<ObservedCluster> => {
      const now = await context.observe()
      const missing = wanted.filter((name) => !now.nodes.some((node) => node.name === name))
      if (missing.length > 0) throw new Error(`${missing.join(', ')} did not re-register`)
      const wiped = wipedNodes(now.facts, context.cluster.spec.hosts ?? [])
      for (const name of wiped) {
        await setNodeAside(await context.api(), name)
        warn(
          report,
          `${name} has lost its Kubernetes files, so its Node was deleted. It gets its labels and taints back when you rejoin it with \`holdfast update cluster ${context.cluster.metadata.name} --yes\`.`,
        )
      }
      return wiped.length > 0 ? context.observe() : now
    }, starting)
    const isConverted = observed.nodes.some(({ targets, isGuarded }) => targets.length > 0 || isGuarded)
    const planned = isConverted ? planConversion(observed, wanted, context.cluster.spec.balancer) : []
    const { steps, problems } = await withTaints(context, observed, planned, {
      wanted,
      isRequested: undefined,
    })
    for (const { message, remedy } of problems) warn(report, `${message}. ${remedy}`)
    for (const next of steps) {
      progress(next.where)
      await changeHosts({ ...context, wanted, progress }, next)
    }
    if (steps.length === 0) await compareData(context)
  })
