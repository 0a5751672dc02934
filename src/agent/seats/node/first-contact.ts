import { readFile, rm } from 'node:fs/promises'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseDocument } from 'yaml'
import { ports } from '../../../base/constants.ts'
import { until } from '../../../base/until.ts'
import { minorOf } from '../../../core/plan/versions.ts'
import { controllers } from '../../../core/quorum/components.ts'
import { webhookPaths } from '../../../kube/api/admission.ts'
import { fromKubeconfig, type KubeApi } from '../../../kube/api/api.ts'
import { isReady, type Node } from '../../../kube/api/objects.ts'
import { healthExclusions } from '../../../kube/config/kubeadm-config.ts'
import { isPlugin } from '../../../spec/networking.ts'
import { command } from '../../command.ts'
import { type AgentContext, adminConf, kubeletConf } from '../../context.ts'
import { writeDurably } from '../../files.ts'
import { networkOf } from '../../node/node-watch.ts'
import { manifestOf } from '../../static-pod.ts'
import { type Marker, readMarker } from '../duties/cluster-phases.ts'

/*
 * An apiserver reaches webhooks through its machine's pod network, which needs a Node, which may need the webhooks. So
 * in a cluster that has webhooks, a booting master's kubelet first talks to the other apiservers, and its own apiserver
 * starts once the network is up. Until then that apiserver gets no traffic from the endpoint or the `kubernetes`
 * Service, and no controller can become leader through it.
 *
 * Without webhooks, the apiserver does not wait, but an early Node still helps: an apiserver that cannot reach pods
 * keeps marking aggregated APIs as unavailable, and the others keep undoing that.
 */

const probeTimeoutMs = 3_000
const pollIntervalMs = 100
const probeEveryMs = 1_000
/** A webhook that is down must not block an apiserver forever. A network plugin first has to pull its images. */
const maxWaitMs = { builtIn: 30_000, cni: 90_000 }
const server = ['clusters', 0, 'cluster', 'server']

/** Reads at most one configuration of each kind. */
export async function hasWebhooks(api: Pick<KubeApi, 'each'>): Promise<boolean> {
  let found = 0
  const options = { most: 1, signal: AbortSignal.timeout(probeTimeoutMs) }
  for (const path of webhookPaths) {
    if (found === 0) await api.each(path, () => (found += 1), options)
  }
  return found > 0
}

/** Call before kubelet starts. Does nothing unless other apiservers respond. @action boot-machine */
export async function useOtherApiservers({ identity, cluster }: AgentContext): Promise<void> {
  if (await isListening(identity.address)) return
  const api = await fromKubeconfig(adminConf, { timeoutMs: probeTimeoutMs })
  // Only webhooks justify a kubelet that is newer than its apiserver.
  const isSameMinor = (marker?: Marker): boolean =>
    marker !== undefined && minorOf(marker.version) === minorOf(cluster.spec.kubernetesVersion)
  const ask = async (): Promise<boolean> => (await hasWebhooks(api)) || isSameMinor(await readMarker(api))
  // The endpoint may still route a connection to the failed master. Without any apiserver it fails immediately.
  const isNeeded = await ask()
    .catch(ask)
    .catch(ask)
    .catch(() => false)
  api.close()
  if (!isNeeded) return
  // After a reboot, kubelet would start them immediately.
  await Promise.all(['kube-apiserver', ...controllers].map((pod) => rm(manifestOf(pod), { force: true })))
  await pointKubeletAt(api.server)
}

export async function isUsingOtherApiservers(context: AgentContext): Promise<boolean> {
  const now = parseDocument(await readFile(kubeletConf, 'utf8')).getIn(server)
  const { address, port } = context.identity.endpoint
  return now === `https://${address}:${port}`
}

/** Whether a machine with this Node reaches pods. Pure. */
export function hasNetwork(
  context: Pick<AgentContext, 'cluster' | 'identity'>,
  node: Node | undefined,
): boolean {
  if (isPlugin(context.cluster.spec.networking.kind)) return isReady(node)
  const network = node && networkOf(node)
  return Boolean(network?.podCidr) && network?.address === context.identity.address
}

/** Returns when this master can reach pods, when no other apiserver responds, or on timeout. */
export async function waitForNetwork(
  context: AgentContext,
  api: () => Promise<Pick<KubeApi, 'rawGet'>>,
  ownNode: () => Node | undefined,
  limitMs = maxWaitMs[isPlugin(context.cluster.spec.networking.kind) ? 'cni' : 'builtIn'],
): Promise<void> {
  let [askedMs, failures] = [performance.now(), 0]
  const isOver = async (): Promise<boolean> => {
    if (hasNetwork(context, ownNode())) return true
    context.reportWaiting(
      'control plane',
      'waiting for the pod network on this node, which is needed to reach webhooks',
    )
    if (performance.now() - askedMs < probeEveryMs) return false
    const asked = api().then((client) =>
      client.rawGet(`/livez?${healthExclusions}`, { timeoutMs: probeTimeoutMs }),
    )
    failures = await asked.then(
      () => 0,
      () => failures + 1,
    )
    askedMs = performance.now()
    return failures >= 2
  }
  await until(isOver, { timeoutMs: limitMs, everyMs: pollIntervalMs })
}

/**
 * Points kubelet at this master's apiserver again, because during an upgrade the others are older than kubelet.
 * @action boot-machine
 */
export async function returnToOwnApiserver(
  { identity }: AgentContext,
  reachesWebhooks: () => boolean,
): Promise<void> {
  // Without a pod network, kubelet is more likely to succeed through the other apiservers. Nothing waits for this loop
  // once the local apiserver runs.
  while (!reachesWebhooks()) await sleep(probeEveryMs)
  await pointKubeletAt(`https://${identity.address}:${ports.apiserver}`)
  await command('systemctl', ['try-restart', 'kubelet'])
}

async function pointKubeletAt(url: string): Promise<void> {
  const document = parseDocument(await readFile(kubeletConf, 'utf8'))
  document.setIn(server, url)
  await writeDurably(kubeletConf, document.toString())
}

const isListening = (host: string): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect({ host, port: ports.apiserver, timeout: probeTimeoutMs })
    const end = (answer: boolean) => () => {
      socket.destroy()
      resolve(answer)
    }
    socket.on('connect', end(true)).on('timeout', end(true)).on('error', end(false))
  })
