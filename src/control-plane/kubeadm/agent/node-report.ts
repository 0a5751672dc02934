import { networkInterfaces } from 'node:os'
import { observeVoters, publishReport, writeReport } from '../../../agent/node/publish-report.ts'
import type { Observations } from '../../../kube/api/node-report.ts'
import { slotStates } from '../../../kube/balancer/haproxy-admin.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { hostIn, serverIn } from '../../../kube/kubeadm/static-pod.ts'
import { gatewayIn } from '../balancer/gateway.ts'
import { addressIn } from '../host/hosts-file.ts'
import { endpointFile, gatewayConfig, gatewayUnit } from '../host/paths.ts'
import type { AgentSettings } from '../host/settings.ts'
import { runningSocket } from './balancer.ts'
import { ownUrl } from './etcd.ts'
import { ownSettings, textOf } from './files.ts'
import { isActive } from './static-pods.ts'

const kubeconfig = inKubernetes('kubelet.conf')
/** A busy apiserver fails a check now and then, which must not make every node write. */
const minDownSeconds = 10

/** Publishes how this host reaches the API and, on a master, the etcd voters. Never returns. */
export const publishHostReport = ({ node, role }: AgentSettings): Promise<never> =>
  publishReport({
    write: (text) => writeReport(kubeconfig, node, text),
    observe: async () => ({
      etcd: role === 'master' ? await observeVoters(ownUrl()) : undefined,
      kubeletHost: hostIn(serverIn(textOf(kubeconfig))) || undefined,
      endpoint: observeEndpoint(),
      backends: await observeBackends().catch(() => undefined),
      gateway: await observeGateway(),
    }),
  })

/** The resident agent must be stopped first. */
export async function removeReport(): Promise<void> {
  await writeReport(kubeconfig, (await ownSettings()).node, null)
}

function observeEndpoint(): Observations['endpoint'] {
  const name = textOf(endpointFile)?.trim().split(' ')[1]
  const address = name && addressIn(textOf('/etc/hosts') ?? '', name)
  if (!name || !address) return undefined
  const own = Object.values(networkInterfaces()).flat()
  return { name: name.toLowerCase(), address, isLocal: own.some((one) => one?.address === address) }
}

async function observeBackends(): Promise<Observations['backends']> {
  const socket = await runningSocket()
  if (!socket) return undefined
  return (await slotStates(socket))
    .filter(
      ({ state, sinceSeconds }) => state === 'up' || (state !== 'maint' && sinceSeconds < minDownSeconds),
    )
    .map(({ address }) => address)
}

async function observeGateway(): Promise<Observations['gateway']> {
  const gateway = gatewayIn(textOf(gatewayConfig))
  return gateway && (await isActive(gatewayUnit)) ? { ...gateway, masters: [...gateway.masters] } : undefined
}
