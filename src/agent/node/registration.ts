import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../base/errors.ts'
import { admissionTimeoutMs } from '../../kube/api/admission.ts'
import { fromKubeconfig, isKubeReason } from '../../kube/api/api.ts'
import type { MasterFacts } from '../../kube/config/kubeadm-config.ts'
import { command } from '../command.ts'
import type { AgentContext } from '../context.ts'
import { nodeFacts } from '../facts.ts'
import { kubeletConf } from '../kubernetes.ts'
import type { Objects } from '../object-watch.ts'
import { isStopped } from '../stopped.ts'
import type { Node } from './node-watch.ts'

const pollIntervalMs = 2_000
/** A kubelet that has just started registers by itself. */
const patienceMs = 15_000
const retryMs = 5_000

/**
 * kubelet registers its Node only when it starts (`registerWithAPIServer`). If the Node is deleted, or a restored backup
 * lacks it, this restarts kubelet, which registers it with its labels and taints. If the API would refuse that, it
 * reports why instead. Never returns.
 */
export async function keepRegistered(
  context: AgentContext,
  nodes: () => Objects<Node> | undefined,
): Promise<never> {
  const say = (reason: string | undefined): void => context.say('registration', reason)
  let dueMs = performance.now() + patienceMs
  for (;;) {
    await sleep(pollIntervalMs)
    const isThere = nodes()?.has(context.identity.machineId)
    if (isThere) dueMs = 0
    if (isThere !== false || isStopped('kubelet')) say(undefined)
    else if (performance.now() >= dueMs) {
      try {
        if (await wouldRegister(context, admissionTimeoutMs)) {
          say('this machine has no Node, so kubelet was restarted to register it')
          await command('systemctl', ['try-restart', 'kubelet'])
        }
        dueMs = performance.now() + 4 * patienceMs
      } catch (error) {
        say(messageOf(error))
        dueMs = performance.now() + retryMs
      }
    }
  }
}

/**
 * Registers as kubelet would, with its rights and at its apiserver, but stores nothing.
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

function parseTaint(text: string): { key: string; effect: string } {
  const [pair = '', effect = ''] = text.split(':')
  const [key = '', value] = pair.split('=')
  return { key, effect, ...(value ? { value } : {}) }
}
