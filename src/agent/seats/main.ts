import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { ports } from '../../base/constants.ts'
import { messageOf } from '../../base/errors.ts'
import { isTooNew } from '../../base/format.ts'
import { portsOfMaster } from '../../kube/network/reserved-ports.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { parseStoredCluster } from '../../state/store/declarations.ts'
import { keys } from '../../state/store/keys.ts'
import { openAgentGate } from '../actions/gate.ts'
import { type AgentContext, type Extras, folders } from '../context.ts'
import { declaredNow } from '../duties/keep-backups.ts'
import { asCreated } from '../facts.ts'
import type { InstanceProvider } from '../instance-provider.ts'
import { closePodNetwork } from '../node/close-pod-network.ts'
import { keepNetwork } from '../node/keep-network.ts'
import { keepRules } from '../node/keep-rules.ts'
import {
  collectGarbage,
  feedWatchdog,
  print,
  printResponse,
  reportWaiting,
  runProgram,
  waiting,
} from '../program.ts'
import { provenMachines } from '../proven-machines.ts'
import { type RememberingStore, rememberingStore } from '../remembering-store.ts'
import { watchFirstStart } from '../settings/first-start.ts'
import { superviseWorkloads } from '../workloads/supervise.ts'
import { cachingStore } from './caching-store.ts'
import { handleIssueRequest } from './certificates/certificate-process.ts'
import { runHeartbeat } from './heartbeat.ts'
import { keepStopped } from './keep-stopped.ts'
import { masterDisruptionLock, runMaster } from './master.ts'
import { loadImages, loadMasterImages } from './node/images.ts'
import { takeSettings } from './own-settings.ts'
import { runWorker } from './worker.ts'

const tooNewPauseMs = 5_000
const rawDisksPauseMs = 5_000

let seat: string | undefined

async function start(open: () => Promise<InstanceProvider>, extras: Extras): Promise<void> {
  feedWatchdog()
  const cloud = await retryWhileTooNew('user data', open)
  const identity = await retryWhileTooNew('user data', cloud.identify)
  reportWaiting('user data', undefined)
  const provider = { ...cloud, machines: provenMachines(cloud.machines, identity.machineId) }
  print(
    `agent on ${identity.machineId} (${identity.role} in ${identity.cluster}, ${identity.zone}, ${identity.address})`,
  )
  const cached = cachingStore(provider.store(), provider.restMs ?? 0)
  const store = rememberingStore(cached, folders.state)
  // Started early, so that operators can see why the agent is waiting for the cluster spec.
  void runHeartbeat(
    { identity, provider },
    () => waiting,
    () => seat,
  )
  const declared = await retryWhileTooNew('cluster', () =>
    waitForDeclaration(store, identity.cluster, cached.wake),
  )
  reportWaiting('cluster', undefined)
  const cluster = asCreated(declared, identity)
  const reportAndWake: AgentContext['reportWaiting'] = (part, reason) => {
    if (reason !== undefined) cached.wake()
    reportWaiting(part, reason)
  }
  await untilRawDisksAreLinked(provider)
  const settings = await takeSettings({ identity, store, cluster, reportWaiting: reportAndWake })
  const shared = { identity, provider, listUnconfirmedMachines: cloud.machines, store, cluster }
  const gate = openAgentGate({
    isDryRun: async () => (await declaredNow(shared)).spec.agents?.dryRun ?? false,
    lock: identity.role === 'master' ? masterDisruptionLock(shared) : undefined,
  })
  const context: AgentContext = {
    ...shared,
    gate,
    workloads: superviseWorkloads({ identity, cluster, reportWaiting }, gate),
    wake: cached.wake,
    settings,
    reportWaiting: reportAndWake,
  }
  void watchFirstStart({ identity, reportWaiting })
  void loadImages(context)
  void loadMasterImages(context)
  keepNetwork(context, { routesServices: true, boot: await extras.bootNetwork?.() })
  const { role, address } = context.identity
  const reserved = role === 'master' ? portsOfMaster(ports.apiserver, true) : [ports.kubelet]
  keepRules(gate, async () => [{ addresses: [address, '127.0.0.1'], ports: reserved }])
  void keepStopped(context)
  collectGarbage()
  await closePodNetwork(context)
  if (identity.role === 'master') {
    await runMaster(context, (own) => {
      seat = own
    })
  } else await runWorker(context)
}

/** Rook looks for disks as soon as the node joins. */
async function untilRawDisksAreLinked({ linkRawDisks }: InstanceProvider): Promise<void> {
  for (;;) {
    const reason = await linkRawDisks?.().catch(messageOf)
    reportWaiting('raw disks', reason || undefined)
    if (!reason) return
    await sleep(rawDisksPauseMs)
  }
}

/** Retries while `read` finds a record in the format of a newer release. */
async function retryWhileTooNew<T>(part: string, read: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await read()
    } catch (error) {
      if (!isTooNew(error)) throw error
      reportWaiting(part, error.message)
    }
    await sleep(tooNewPauseMs)
  }
}

async function waitForDeclaration(
  store: RememberingStore,
  cluster: string,
  wake: () => void,
): Promise<ClusterSpec> {
  for (;;) {
    const { key, stored } = await store.recall(keys.clusterSpec(cluster))
    if (stored) return parseStoredCluster(stored.value, key)
    reportWaiting('cluster', 'the state store is unreachable or has no such cluster')
    wake()
    await sleep(500)
  }
}

/** Without a task, this is the agent itself. Every task but `workloads` handles one request and exits. */
async function work(
  task: string | undefined,
  open: () => Promise<InstanceProvider>,
  extras: Extras,
): Promise<unknown> {
  if (task === undefined) return start(open, extras)
  if (task === 'workloads') return (await import('../workloads/run.ts')).runWorkloads(open, extras, print)
  if (task === 'certificates') return handleIssueRequest()
  if (task === 'registry' && extras.registryCredentials)
    return printResponse(await extras.registryCredentials(await text(process.stdin)))
  // Loaded only here, to keep the agent small.
  const { handleTask } = await import('./tasks/tasks.ts')
  return printResponse(await handleTask(task, process.argv[3], await text(process.stdin), open))
}

/** Runs the agent. Each cloud has an entry point that calls this. */
export const runAgent = (open: () => Promise<InstanceProvider>, extras: Extras): void =>
  runProgram((task) => work(task, open, extras))
