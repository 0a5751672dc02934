import { nearest, orList } from './nearest.ts'
import type { ClusterSpec } from './types.ts'

export type NetworkingKind = ClusterSpec['spec']['networking']['kind']
/** Pod networks that Holdfast installs as charts. */
const NETWORK_PRESETS = ['cilium', 'calico', 'flannel'] as const
export type NetworkPreset = (typeof NETWORK_PRESETS)[number]
export const NETWORKING_KINDS: readonly NetworkingKind[] = ['vxlan', 'routed', 'cni', ...NETWORK_PRESETS]

export const isNetworkPreset = (word: string): word is NetworkPreset =>
  NETWORK_PRESETS.some((name) => name === word)

/** Whether pods provide the pod network, instead of the agent. It does not matter who installs them. */
export const isPlugin = (kind: NetworkingKind): kind is 'cni' | NetworkPreset =>
  kind !== 'vxlan' && kind !== 'routed'

/** The UDP port of the tunnel between nodes. Cilium and Flannel use Linux's default, which is older than the standard. */
export const vxlanPortOf = (kind: NetworkingKind): number =>
  kind === 'cilium' || kind === 'flannel' ? 8472 : 4789

/** Every `calico-node` connects to Typha, which may run on any node. */
export const typhaPort = 5473

/** Replaced by `vxlan`, which is equivalent and maintained. The user always gets a warning. */
const unmaintained = ['kopeio-vxlan', 'kopeio', 'weave']
/** Other kops options, with their closest equivalents. */
const similar = new Map<string, NetworkingKind>([
  ['classic', 'vxlan'],
  ['kubenet', 'vxlan'],
  ['kindnet', 'vxlan'],
  ['flannel-udp', 'flannel'],
  ['cilium-etcd', 'cilium'],
  ['cilium-eni', 'cilium'],
])
/** kops options that Holdfast does not install. */
const notBuiltIn = [
  'canal',
  'kube-router',
  'kuberouter',
  'amazonvpc',
  'amazon-vpc-routed-eni',
  'lyftvpc',
  'romana',
]

export type NetworkingChoice =
  | { kind: NetworkingKind; warning?: { message: string; remedy: string } }
  | { error: { message: string; remedy: string } }

/** Resolves a Holdfast or kops networking option. */
export function networkingChoice(word: string): NetworkingChoice {
  const known = NETWORKING_KINDS.find((kind) => kind === word)
  if (known) return { kind: known }
  if (word === 'flannel-vxlan') return { kind: 'flannel' }
  if (word === 'external') return { kind: 'cni' }
  const isUnmaintained = unmaintained.includes(word)
  const kind = isUnmaintained ? 'vxlan' : similar.get(word)
  if (kind)
    return {
      kind,
      warning: {
        message: `${word} is ${isUnmaintained ? 'no longer maintained' : 'not built in'}; using ${kind} instead`,
        remedy: `Use ${kind} to silence this warning.`,
      },
    }
  if (notBuiltIn.includes(word))
    return {
      kind: 'cni',
      warning: {
        message: `${word} is not built in, so the cluster has no pod network at first`,
        remedy: `Install ${word} once the API is reachable, or use ${orList(['vxlan', ...NETWORK_PRESETS])}.`,
      },
    }
  const meant = nearest(word, NETWORKING_KINDS)
  return {
    error: {
      message: `unknown networking option "${word}"`,
      remedy: `${meant ? `Did you mean ${meant}? ` : ''}Use ${orList(NETWORKING_KINDS)}.`,
    },
  }
}
