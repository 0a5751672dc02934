import { writeFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import type { KubeApi, KubeObject } from '../../controlplane/api.ts'
import { isolate } from '../../network/policies/isolation.ts'
import {
  essenceOfNamespace,
  essenceOfPod,
  essenceOfPolicy,
  type NetworkPolicy,
  type Pod,
  typesOf,
} from '../../network/policies/objects.ts'
import { removePolicies, renderPolicies } from '../../network/policies/table.ts'
import { command } from '../command.ts'
import { nudged } from '../controller.ts'
import { type Objects, watchObjects } from '../object-watch.ts'
import type { WorkloadsContext } from './context.ts'
import { watchSandboxes } from './sandbox-addresses.ts'

/** Other programs may change the rules, so they are written again from time to time. */
const renewEveryMs = 30_000
/** Changes often come in groups. The pause grows with the time that rules take, to a sixth of a core at most. */
const settleMs = 20
const pausePerWork = 5
/** Without this, the kernel passes packets between pods of the same node on without asking. */
const bridgeFilter = '/proc/sys/net/bridge/bridge-nf-call-iptables'

/**
 * Enforces NetworkPolicies for the pods of this node. Pods and namespaces are watched only while there are policies.
 * Call `nudge` when the nodes may have changed.
 */
export function enforceNetworkPolicies(
  context: WorkloadsContext,
  api: () => Promise<KubeApi>,
  ownRange: () => string | undefined,
): { nudge(): void } {
  if (context.cluster.spec.networking.kind === 'cni') return { nudge: () => {} }
  const watch = <T extends KubeObject>(path: string, essence: (object: T) => T, signal?: AbortSignal) =>
    watchObjects<T>(api, path, {
      essence,
      onChange: nudge,
      say: (reason) => context.say(`network policies: ${path}`, reason),
      ...(signal ? { signal } : {}),
    })
  let applied: string | undefined
  let workedMs = 0
  let others: ReturnType<typeof watchOthers> | undefined

  function watchOthers() {
    const ending = new AbortController()
    const { signal } = ending
    return {
      sandboxes: watchSandboxes({
        onChange: nudge,
        say: (reason) => context.say('pod addresses', reason),
        signal,
      }),
      pods: watch('/api/v1/pods', essenceOfPod, signal),
      namespaces: watch('/api/v1/namespaces', essenceOfNamespace, signal),
      end: () => ending.abort(),
    }
  }

  /** undefined while something is not known yet. */
  function wantedRules(known: Objects<NetworkPolicy> | undefined): string | undefined {
    if (known?.size === 0) {
      others?.end()
      others = undefined
      return removePolicies
    }
    if (!known) return undefined
    others ??= watchOthers()
    const [pods, namespaces] = [others.pods(), others.namespaces()]
    const { machineId } = context.identity
    const podCidr = ownRange()
    if (!pods || !namespaces || !podCidr) return undefined
    const addresses = new Map([...others.sandboxes].map(([address, uid]) => [uid, address]))
    const objects = {
      policies: [...known.values()],
      namespaces: [...namespaces.values()],
      pods: [...pods.values()].map((pod) => withAddress(pod, addresses.get(pod.metadata?.uid ?? ''))),
    }
    const limitsEgress = objects.policies.some((policy) => typesOf(policy).includes('Egress'))
    return renderPolicies(podCidr, isolate(machineId, objects), limitsEgress)
  }

  const nudge = nudged(
    async () => {
      await sleep(Math.max(settleMs, pausePerWork * workedMs))
      const started = performance.now()
      const rules = wantedRules(policies())
      workedMs = performance.now() - started
      if (rules === undefined || rules === applied) return
      applied = undefined
      await command('nft', ['-f', '-'], { input: rules })
      if (rules !== removePolicies) await writeFile(bridgeFilter, '1\n')
      applied = rules
    },
    (reason) => context.say('network policies', reason),
  )
  const policies = watch('/apis/networking.k8s.io/v1/networkpolicies', essenceOfPolicy)
  setInterval(() => {
    if (applied === removePolicies) return
    applied = undefined
    nudge()
  }, renewEveryMs)
  return { nudge }
}

const withAddress = (pod: Pod, podIP: string | undefined): Pod =>
  podIP ? { ...pod, status: { ...pod.status, podIP } } : pod
