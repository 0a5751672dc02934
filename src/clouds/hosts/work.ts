import { HoldfastError } from '../../common/errors.ts'
import type { Host } from '../../hosts/host.ts'
import { type HostNode, isMaster } from '../../plan/host-node.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import type { DrainSettings } from '../cloud.ts'
import type { Access } from './access.ts'
import type { SeenCluster } from './look.ts'
import type { Software } from './software.ts'

/** What the steps work with. Each looks again and decides by what exists. */
export interface Work extends Pick<Access, 'look' | 'hostOf'>, Software<Host> {
  cluster: ClusterSpec
  /** The masters that the cluster will have. */
  wanted: readonly string[]
  drain: DrainSettings
  progress(detail: string): void
}

/** A node with its connection. */
export interface At {
  node: HostNode
  host: Host
}

export const at = ({ hostOf }: Work, node: HostNode): At => ({ node, host: hostOf(node.name, node.address) })

export const nodesNamed = (work: Work, { nodes }: SeenCluster, names: readonly string[]): At[] =>
  nodes.filter(({ name }) => names.includes(name)).map((node) => at(work, node))

/** Hosts that may not be nodes yet. */
export const hostsNamed = ({ cluster, hostOf }: Work, names: readonly string[]) =>
  (cluster.spec.hosts ?? [])
    .filter(({ name }) => names.includes(name))
    .map(({ name, address }) => ({ name, address, host: hostOf(name, address) }))

/**
 * A master that works, has a voting member of etcd, and stays if possible.
 * @throws HoldfastError `no-master`.
 */
export function workingMaster(work: Work, { nodes }: SeenCluster, except?: string): At {
  const masters = nodes.filter(
    (node) => isMaster(node) && !node.unreachable && !node.stopped?.length && node.name !== except,
  )
  const node = masters.find(({ name }) => work.wanted.includes(name)) ?? masters[0]
  if (node) return at(work, node)
  throw new HoldfastError('no-master', 'No other master of this cluster can be reached', {
    remedy: 'Start its host, then run the same command again.',
  })
}

/** kubeadm's configuration for the master on this host. Holds no secrets. */
export const kubeadmFile = '/etc/kubernetes/holdfast-kubeadm.yaml'

/** Repeats a command in the shell until it succeeds. Without success, the last reason is the error. */
export const retry = `
retry() {
  tries=$1; shift
  until out=$("$@" 2>&1); do
    tries=$((tries - 1))
    [ "$tries" -gt 0 ] || { echo "$out" >&2; return 1; }
    sleep "\${pause:-0.2}"
  done
}
`
