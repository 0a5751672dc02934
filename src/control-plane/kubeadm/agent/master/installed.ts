import type { Gate } from '../../../../agent/actions/gate.ts'
import { startKeeper } from '../../../../agent/installed/keeper.ts'
import type { Component } from '../../../../agent/installed/manifest.ts'
import { print, reportWaiting } from '../../../../agent/program.ts'
import type { KubeApi } from '../../../../kube/api/api.ts'
import { isReady, type Node, type Pod } from '../../../../kube/api/objects.ts'
import { dnsPodsPath, evictDnsPod, podToEvict } from '../../../../kube/kubeadm/dns-pods.ts'
import { readInstalled } from '../../host/installed.ts'

/**
 * On the etcd leader's master, recreates deleted CoreDNS and kube-proxy objects. It never updates existing ones, so it
 * cannot undo a manual `kubeadm upgrade`. It also spreads the CoreDNS pods across nodes.
 */
export function installedKeeper(
  gate: Gate,
  api: () => Promise<KubeApi>,
  isLeader: () => Promise<boolean>,
): () => Promise<void> {
  let running: { text: string; stop: AbortController } | undefined
  const spreadDns = dnsSpreader(gate)
  function keep(components: readonly Component[]): void {
    const text = JSON.stringify(components)
    if (text === running?.text) return
    running?.stop.abort()
    running = { text, stop: new AbortController() }
    if (components.length === 0) return
    const report = (reason: string | undefined): void => reportWaiting('installed objects', reason)
    startKeeper({ api, reportWaiting: report, signal: running.stop.signal, createsOnly: true }).keep(
      components,
    )
  }
  return async () => {
    const components = (await isLeader()) ? await readInstalled(await api()) : []
    keep(components)
    if (components.some(({ name }) => name === 'coredns')) await spreadDns(await api())
  }
}

/**
 * The CoreDNS pods start while a new cluster has one node, and kubeadm's anti-affinity applies only at scheduling time.
 * @returns a check that evicts one pod if all share a node. It tries once per node count, because an administrator may
 * have pinned them.
 */
export function dnsSpreader(gate: Gate): (api: Pick<KubeApi, 'list' | 'each' | 'create'>) => Promise<void> {
  let triedWithNodes = 1
  return async (api) => {
    const { items } = await api.list<Pod>(`${dnsPodsPath}&resourceVersion=0`)
    const name = podToEvict(items)
    if (name === undefined) return gate.attempt('spread-dns', undefined)
    let nodes = 0
    await api.each<Node>('/api/v1/nodes', (node) => {
      // Kubernetes removes its own taints shortly after a node becomes Ready.
      if (isReady(node) && !node.spec?.taints?.some(({ key }) => key.startsWith('node.kubernetes.io/')))
        nodes += 1
    })
    triedWithNodes = Math.max(1, Math.min(triedWithNodes, nodes))
    const reason = `all CoreDNS pods are on ${items[0]?.spec?.nodeName}`
    const act = async (): Promise<void> => {
      triedWithNodes = nodes
      print(`${reason}: evicting ${name}`)
      await evictDnsPod(api, name)
    }
    await gate.attempt('spread-dns', nodes > triedWithNodes ? { reason, act } : undefined)
  }
}
