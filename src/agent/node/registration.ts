import { existsSync } from 'node:fs'
import { admissionTimeoutMs } from '../../kube/api/admission.ts'
import { fromKubeconfig, isKubeReason } from '../../kube/api/api.ts'
import type { Node } from '../../kube/api/objects.ts'
import type { MasterFacts } from '../../kube/config/kubeadm-config.ts'
import { parseTaint } from '../../kube/succession/user-settings.ts'
import { isPlugin } from '../../spec/networking.ts'
import { recreatedPart } from '../../state/store/heartbeats.ts'
import { command } from '../command.ts'
import { type AgentContext, kubeletConf } from '../context.ts'
import { nodeFacts } from '../facts.ts'
import { writeDurably } from '../files.ts'
import type { Objects } from '../object-watch.ts'
import { repeat } from '../scheduler.ts'
import { isStopped } from '../stopped.ts'

/** Time for a newly started kubelet to register itself. */
const graceMs = 15_000

export interface OwnNode {
  pollIntervalMs: number
  /** Undefined if that is unknown. */
  exists(): Promise<boolean | undefined>
  /**
   * Whether kubelet should register it now.
   * @throws Error if registration would fail
   */
  prepare(): Promise<boolean>
}

/**
 * kubelet registers its Node only at startup (`registerWithAPIServer`). If the Node is deleted or missing after a
 * restore, this restarts kubelet. If the API would reject the Node, it reports why instead. Never returns.
 */
export async function keepRegistered(
  context: Pick<AgentContext, 'reportWaiting' | 'gate'>,
  node: OwnNode,
): Promise<never> {
  const startedMs = performance.now()
  let wasSeen = false
  const reason = 'this machine has no Node'
  const act = (): Promise<unknown> => command('systemctl', ['try-restart', 'kubelet'])
  return repeat(context, 'registration', node.pollIntervalMs, async () => {
    const exists = await node.exists()
    if (exists === undefined) return
    wasSeen ||= exists
    const isMissing =
      !exists && !isStopped('kubelet') && (wasSeen || performance.now() - startedMs >= graceMs)
    await context.gate.attempt(
      'register-node',
      isMissing ? { reason, prepare: node.prepare, act } : undefined,
    )
    if (isMissing) throw new Error(reason)
  })
}

/** A reboot removes it. */
const recreatedFile = '/run/holdfast/node-recreated'

/**
 * A pod network may free a deleted Node's address ranges while its pods still use them. So once the Node has to be
 * registered again, this reports it until the machine reboots.
 * @param remedy a command that restarts all pods of the machine
 * @action register-node
 */
export function reportingRecreation(
  { reportWaiting }: Pick<AgentContext, 'reportWaiting'>,
  node: OwnNode,
  remedy: string,
  file = recreatedFile,
): OwnNode {
  const warning = `its Node was recreated, so the pod network may give its pods' addresses to others. Run \`${remedy}\``
  let wasSeen = false
  return {
    ...node,
    async exists() {
      reportWaiting(recreatedPart, existsSync(file) ? warning : undefined)
      const exists = await node.exists()
      wasSeen ||= exists === true
      return exists
    },
    async prepare() {
      const isDue = await node.prepare()
      // A full /run must not keep the Node from returning.
      if (isDue && wasSeen) await writeDurably(file, '').catch(() => {})
      return isDue
    },
  }
}

/** The Node of a machine whose kubelet has its labels and taints as flags. */
export function declaredNode(context: AgentContext, nodes: () => Objects<Node> | undefined): OwnNode {
  const { machineId } = context.identity
  const node: OwnNode = {
    pollIntervalMs: 2_000,
    exists: async () => nodes()?.has(machineId),
    prepare: () => wouldRegister(context, admissionTimeoutMs),
  }
  // The new Node has another pod CIDR and none of a plugin's annotations. The built-in network adapts to that.
  return isPlugin(context.cluster.spec.networking.kind)
    ? reportingRecreation(context, node, `holdfast delete instance ${machineId}`)
    : node
}

/**
 * Dry-runs the registration with kubelet's credentials, against kubelet's apiserver.
 * @returns false if the Node exists.
 * @throws KubeApiError
 */
export async function wouldRegister(context: AgentContext, timeoutMs: number): Promise<boolean> {
  const api = await fromKubeconfig(kubeletConf, { timeoutMs })
  try {
    await api.create('/api/v1/nodes?dryRun=All', newNode(await nodeFacts(context)))
    return true
  } catch (error) {
    if (isKubeReason(error, 'AlreadyExists')) return false
    throw error
  } finally {
    api.close()
  }
}

/** What kubelet sets only when it creates its Node, and the labels that pods select by. Pure. */
export const newNode = ({ nodeName, zone, nodeLabels, taints, providerId }: MasterFacts): Node => ({
  apiVersion: 'v1',
  kind: 'Node',
  metadata: {
    name: nodeName,
    labels: {
      'kubernetes.io/hostname': nodeName,
      'kubernetes.io/os': 'linux',
      'kubernetes.io/arch': process.arch === 'x64' ? 'amd64' : process.arch,
      'topology.kubernetes.io/zone': zone,
      ...nodeLabels,
    },
  },
  spec: { taints: taints.map(parseTaint), ...(providerId ? { providerID: providerId } : {}) },
})
