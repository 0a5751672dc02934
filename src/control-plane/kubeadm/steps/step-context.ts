import { HoldfastError, messageOf } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { retry } from '../../../base/until.ts'
import type { Software } from '../../../clouds/software.ts'
import type { Consent } from '../../../core/plan/consent.ts'
import { type HostNode, modelAmong } from '../../../core/plan/host-node.ts'
import type { ChangeHosts, DrainSettings } from '../../../core/steps.ts'
import { kubeApi } from '../../../kube/api/api.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import type { StateStore } from '../../../state/store/store.ts'
import type { Agents } from '../connect/agents.ts'
import { patiently } from '../connect/clients.ts'
import type { Access } from '../observe/access.ts'
import type { ObservedCluster } from '../observe/observe.ts'

/** The context of the steps. Each step observes the cluster again and decides from its current state. */
export interface StepContext extends Access, Software<Host>, Consent {
  cluster: ClusterSpec
  /** The masters that the cluster will have. Outside a plan they are the declared ones, even after a failover. */
  wanted: readonly string[]
  /** See `ChangeHosts`. */
  taints?: boolean | undefined
  goesBack?: ChangeHosts['goesBack']
  agents: Agents
  store: StateStore
  drain: DrainSettings
  progress(detail: string): void
  warn(message: string): void
}

/** For changes, which must not stop halfway because the API was not ready for a moment. */
export const waitingForApi = (context: StepContext): StepContext => ({
  ...context,
  api: patiently(context.api),
  readApi: patiently(context.readApi),
  readyMaster: patiently(context.readyMaster),
  observe: patiently(context.observe),
})

export interface ConnectedNode {
  node: HostNode
  host: SshHost
}

export const connected = ({ hostOf }: StepContext, node: HostNode): ConnectedNode => ({
  node,
  host: hostOf(node.name, node.internalIp),
})

export const nodesNamed = (
  context: StepContext,
  { nodes }: ObservedCluster,
  names: readonly string[],
): ConnectedNode[] => nodes.filter(({ name }) => names.includes(name)).map((node) => connected(context, node))

/** Hosts that may not be nodes yet. */
export const hostsNamed = (
  { cluster, hostOf }: StepContext,
  names: readonly string[],
): { name: string; address: string; host: SshHost }[] =>
  (cluster.spec.hosts ?? [])
    .filter(({ name }) => names.includes(name))
    .map(({ name, address }) => ({ name, address, host: hostOf(name, address) }))

/** @throws HoldfastError `no-master`. */
export function workingMaster(
  context: StepContext,
  { nodes }: ObservedCluster,
  except?: string,
): ConnectedNode {
  const node = modelAmong(nodes, context.wanted, except)
  if (node) return connected(context, node)
  throw new HoldfastError('no-master', 'No other master of this cluster can be reached', {
    remedy: 'Start its host, then rerun the command.',
  })
}

const apiserverWait = { timeoutMs: 4 * 60_000, everyMs: 500 }
const apiserverLateMs = 60_000

/** Waits for a master's own apiserver. @throws HoldfastError `kube-api` */
export async function untilReady(
  { apiserverOn, progress }: Pick<Access, 'apiserverOn'> & Partial<Pick<StepContext, 'progress'>>,
  host: SshHost,
): Promise<void> {
  const api = kubeApi(await apiserverOn(host))
  const problem = `apiserver on ${host.name} is not ready`
  const late = setTimeout(
    () => progress?.(`the ${problem} yet; \`holdfast host diagnose\` shows why`),
    apiserverLateMs,
  )
  try {
    await retry(() => api.rawGet('/readyz', { timeoutMs: 5_000 }), apiserverWait)
  } catch (cause) {
    // Through the SSH tunnel, a closed port looks like a proxy's error.
    const reason = messageOf(cause).replace(/^.* 502 .*Connection refused$/, 'it accepts no connections')
    throw new HoldfastError('kube-api', `The ${problem}: ${reason}`, {
      remedy:
        'Apply the fix that `holdfast host diagnose` prints for it. Then rerun this command, which resumes.',
      cause,
    })
  } finally {
    clearTimeout(late)
    api.close()
  }
}
