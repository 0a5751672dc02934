import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { hasCode, messageOf } from '../../base/errors.ts'
import { criSocket, kubeletFlags } from '../../kube/config/kubeadm-config.ts'
import { keys } from '../../state/store/keys.ts'
import { command } from '../command.ts'
import { type AgentContext, folders, kubeletConf } from '../context.ts'
import { publishEvents, toKubernetes } from '../events/publish.ts'
import { nodeFacts } from '../facts.ts'
import { readIfThere, writeIfChanged } from '../files.ts'
import { keepExpiryLabel } from '../metrics/kubelet-certificates.ts'
import { ownApi } from '../node/own-api.ts'
import { keepOwnNode } from '../node/own-node.ts'
import { declaredNode, keepRegistered } from '../node/registration.ts'
import { trustAuthorities } from './certificates/authorities.ts'
import { ownToken, type WorkerJoin } from './duties/join-tokens.ts'
import { closeKubeletConfig, kubeadm, kubeletPem } from './kubernetes.ts'
import { drainSelf } from './node/drain-self.ts'
import { beforeTermination } from './node/leave.ts'
import { markDeclared } from './node/mark-declared.ts'
import { rejoinWhenExpired } from './node/rejoin.ts'

const joinConfig = '/etc/holdfast/kubeadm-join.yaml'
const discoveryFile = '/etc/holdfast/discovery.conf'
const kubeletFlagsFile = '/var/lib/kubelet/kubeadm-flags.env'
const retryMs = 250
const maxBackoffMs = 10_000
/** By then, kubelet has tried to register its node five times. */
const slowJoinMs = 4_000

/** Boots and runs a worker: joins with its token, then maintains its Node and pod network. */
export async function runWorker(context: AgentContext): Promise<void> {
  // A worker that has not joined has no pods.
  void beforeTermination(context, async (ending) => {
    if (existsSync(kubeletPem)) await drainSelf(context, await ownApi(kubeletConf)(), ending)
  })
  for (let pauseMs = retryMs; ; ) {
    try {
      await joinCluster(context)
      context.reportWaiting('join', undefined)
      break
    } catch (error) {
      context.reportWaiting('join', messageOf(error))
      // Polling for a token is cheap; running kubeadm is not.
      const lacksToken = hasCode(error, 'join-token-missing')
      pauseMs = lacksToken ? retryMs : Math.min(2 * pauseMs, maxBackoffMs)
      await sleep(pauseMs)
    }
  }
  await publishEvents([toKubernetes(ownApi(kubeletConf), context.identity.machineId)])
  const { api, nodes } = keepOwnNode(context, kubeletConf)
  void keepRegistered(context, declaredNode(context, nodes))
  void markDeclared(context, api, nodes)
  void rejoinWhenExpired(context)
  void keepExpiryLabel(kubeletConf, context.identity.machineId)
}

/** @action boot-machine */
async function joinCluster(context: AgentContext): Promise<void> {
  // kubelet.conf exists before the certificate that it refers to.
  if (existsSync(kubeletPem)) {
    const flags = await readIfThere(kubeletFlagsFile)
    if (flags) await writeIfChanged(kubeletFlagsFile, withNodeIp(flags, context.identity.address))
    await followAuthority(context)
    await command('systemctl', ['start', 'kubelet'])
    return
  }
  const token = await ownToken(context)
  const facts = await nodeFacts(context)
  await writeIfChanged(discoveryFile, discoveryKubeconfig(context.identity.cluster, token))
  await writeIfChanged(
    joinConfig,
    JSON.stringify({
      apiVersion: 'kubeadm.k8s.io/v1beta4',
      kind: 'JoinConfiguration',
      discovery: { file: { kubeConfigPath: discoveryFile }, tlsBootstrapToken: token.token },
      nodeRegistration: {
        name: facts.nodeName,
        criSocket,
        imagePullPolicy: 'IfNotPresent',
        kubeletExtraArgs: Object.entries(kubeletFlags(facts)).map(([name, value]) => ({ name, value })),
      },
    }),
  )
  const began = performance.now()
  await kubeadm(['join', `--config=${joinConfig}`, '--skip-phases=preflight'], { timeoutMs: 180_000 })
  await closeKubeletConfig()
  // kubelet starts without a certificate and backs off until it has one. A restart resets the backoff.
  if (performance.now() - began > slowJoinMs) await command('systemctl', ['restart', 'kubelet'])
}

/** During a CA rotation, kubelet trusts both the old and the new CA. It reloads ca.crt automatically. */
async function followAuthority({ store, identity }: AgentContext): Promise<void> {
  const { stored } = await store.recall(keys.publicAuthority(identity.cluster, 'ca'))
  if (stored) await writeIfChanged(join(folders.pki, 'ca.crt'), stored.value, 0o644)
  // It reads its kubeconfig only when it starts.
  if (await trustAuthorities(kubeletConf)) await command('systemctl', ['try-restart', 'kubelet'])
}

/** kubeadm writes the flags once, when a node joins, but the machine may come back with another address. */
export const withNodeIp = (flags: string, address: string): string =>
  flags.replace(/--node-ip=[^\s"]+/, `--node-ip=${address}`)

/** Without a token, kubeadm would use anonymous discovery, which the apiserver rejects. */
function discoveryKubeconfig(cluster: string, { server, caPem, token }: WorkerJoin): string {
  const data = { server, 'certificate-authority-data': Buffer.from(caPem).toString('base64') }
  return JSON.stringify({
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [{ name: cluster, cluster: data }],
    contexts: [{ name: cluster, context: { cluster, user: 'joining' } }],
    'current-context': cluster,
    users: [{ name: 'joining', user: { token } }],
  })
}
