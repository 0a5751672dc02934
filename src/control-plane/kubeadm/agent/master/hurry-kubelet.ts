import { lookup } from 'node:dns/promises'
import { existsSync } from 'node:fs'
import type { Gate } from '../../../../agent/actions/gate.ts'
import { command } from '../../../../agent/command.ts'
import { until } from '../../../../base/until.ts'
import { fromKubeconfig, KubeApiError } from '../../../../kube/api/api.ts'
import { readinessPath } from '../../../../kube/balancer/render.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { hurryTable } from '../../host/paths.ts'
import { manifestPath, processOf } from './static-pods.ts'

/*
 * After a boot, kubelet asks for its Node twice before it starts a static pod (`updateReconstructedFromNodeStatus` in
 * pkg/kubelet/volumemanager). An apiserver without quorum takes a minute for each request. A load balancer without
 * servers closes the connection, which kubelet retries for ten seconds. Only a refusal ends the request at once.
 */

const table = `table ${hurryTable}`
const refuseSeconds = 4
/** By then, something else keeps etcd from starting. */
const limitMs = 60_000

const runsEtcd = (): boolean => processOf('etcd') !== undefined

/** Until etcd has run once, keeps kubelet from waiting for an API that needs this etcd. */
export function kubeletHurrier(gate: Gate): () => Promise<void> {
  let sinceMs: number | undefined
  let isOver = false
  return async () => {
    if (isOver || !existsSync(manifestPath('etcd'))) return
    sinceMs ??= performance.now()
    isOver = runsEtcd() || performance.now() - sinceMs > limitMs
    const server = isOver ? undefined : await serverIfDown().catch(() => undefined)
    const reason = server && 'etcd has not started, and the API is down'
    // This only saves time, and a host may have no nft.
    if ((await gate.permits('hurry-kubelet', reason)) && server) await refuse(server).catch(() => {})
  }
}

/** kubelet does not wait if the API rejects it, or if it rejects the API's certificate. Pure. */
const isOutage = (error: unknown): boolean =>
  error instanceof KubeApiError &&
  (error.status >= 500 || (error.status === 0 && !/certificate/i.test(error.message)))

async function serverIfDown(): Promise<URL | undefined> {
  // Longer than an apiserver takes to report that etcd is down.
  const api = await fromKubeconfig(inKubernetes('kubelet.conf'), { timeoutMs: 3_000 })
  const isDown = await api.rawGet(readinessPath).then(() => false, isOutage)
  api.close()
  return isDown && !runsEtcd() ? new URL(api.server) : undefined
}

/**
 * The rule runs before the redirect to the load balancer, which is exempt because it is not root. It expires by itself,
 * in case the agent is killed.
 */
async function refuse({ hostname, port }: URL): Promise<void> {
  const [{ address }, number] = [await lookup(hostname, 4), port || '443']
  const input = `${table}
delete ${table}
${table} {
  set ports { type inet_service; flags timeout; elements = { ${number} timeout ${refuseSeconds}s }; }
  chain output {
    type filter hook output priority -300;
    meta skuid 0 ip daddr ${address} tcp dport @ports reject with tcp reset
  }
}
`
  await command('nft', ['-f', '-'], { input })
  // Without this, an open connection ends with its next packet. Not every kernel can close it.
  await closeKubeletConnections(`${address}:${number}`).catch(() => {})
  await until(runsEtcd, { timeoutMs: refuseSeconds * 1000, everyMs: 200 })
  await command('nft', [`delete ${table}`])
}

async function closeKubeletConnections(server: string): Promise<void> {
  const sockets = await command('ss', ['-Htnp', 'dst', server])
  for (const [, own = ''] of sockets.matchAll(/^\S+ +\d+ +\d+ +(\S+) .*\("kubelet",/gm))
    await command('ss', ['--kill', '--tcp', '--numeric', 'src', own, 'dst', server])
}
