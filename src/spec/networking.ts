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

/** Replaced by `vxlan`, which does the same and is maintained. The user is always told. */
const unmaintained = ['kopeio-vxlan', 'kopeio', 'weave']
/** Known to kops' users, but not installed by Holdfast. */
const notYet = [
  'flannel-udp',
  'canal',
  'cilium-etcd',
  'cilium-eni',
  'kube-router',
  'amazonvpc',
  'amazon-vpc-routed-eni',
  'lyftvpc',
  'gce',
  'kubenet',
  'kindnet',
  'romana',
]

export type NetworkingChoice =
  | { kind: NetworkingKind; warning?: { message: string; remedy: string } }
  | { error: { message: string; remedy: string } }

/** What a networking option, ours or kops', stands for. */
export function networkingChoice(word: string): NetworkingChoice {
  const known = NETWORKING_KINDS.find((kind) => kind === word)
  if (known) return { kind: known }
  if (word === 'flannel-vxlan') return { kind: 'flannel' }
  if (unmaintained.includes(word))
    return {
      kind: 'vxlan',
      warning: {
        message: `${word} is no longer maintained; using vxlan instead`,
        remedy: 'Use `--networking vxlan` to silence this warning.',
      },
    }
  if (notYet.includes(word))
    return {
      error: {
        message: `${word} is not built in yet`,
        remedy: `Use ${orList(['vxlan', ...NETWORK_PRESETS])}. Or use cni, and install ${word} yourself.`,
      },
    }
  const meant = nearest(word, NETWORKING_KINDS)
  return {
    error: {
      message: `there is no networking "${word}"`,
      remedy: `${meant ? `Did you mean ${meant}? ` : ''}There is ${orList(NETWORKING_KINDS)}.`,
    },
  }
}
