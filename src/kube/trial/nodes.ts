import { busyboxImage, sandboxImage } from '../../base/constants.ts'
import { condition, isReady, type Node, type Taint } from '../api/objects.ts'
import { inBrief } from './findings.ts'

/** Which nodes the trial uses, and with which image. Pure. */

export interface TrialImage {
  name: string
  /** Without BusyBox a pod starts, but can try nothing else. */
  hasBusybox: boolean
}

export interface TrialNode {
  name: string
  /** Nodes of one kind are likely to fail alike. */
  kind: string
  taints: readonly Taint[]
  /** Its conditions that are not well. */
  unwell: readonly string[]
  /** Best first. A node lists only its 50 largest images, so some are guesses. */
  images: readonly TrialImage[]
  /** Why no pod is started there. */
  leftOut?: string | undefined
}

/** Most conditions report a problem when they are true. These names say the opposite. */
const isGoodIfTrue = (type: string): boolean => /(?<!Not)(Ready|Healthy|Available|IsVoter)$/.test(type)

/** Every condition of a node that is not well, including those of other programs. */
export function unwellConditions(node: Node): string[] {
  const ready = condition(node, 'Ready')
  // If kubelet is silent, all of its conditions are unknown.
  const conditions = ready?.status === 'Unknown' ? [ready] : (node.status?.conditions ?? [])
  return conditions
    .filter(({ type, status }) => status !== (isGoodIfTrue(type) ? 'True' : 'False'))
    .map(({ type, status, reason, message }) => {
      const why = [reason, message].filter(Boolean).join(': ')
      return `${type}=${status}${why && ` (${why})`}`
    })
}

/** The official sandbox image has about 300 KB. Holdfast's own has BusyBox, which is larger than this. */
const busyboxBytes = 800_000

function imagesOf(node: Node): TrialImage[] {
  const listed = (node.status?.images ?? []).flatMap(({ names = [], sizeBytes = 0 }) =>
    names.map((name) => ({ name, sizeBytes })),
  )
  const sandbox = listed.find(({ name }) => /\/pause:[^/]+$/.test(name))
  const name = sandbox?.name ?? sandboxImage
  const loaded = { name: busyboxImage, hasBusybox: true }
  const own = sandbox && sandbox.sizeBytes < busyboxBytes ? [] : [{ name, hasBusybox: true }]
  const isLoaded = listed.some((image) => image.name === busyboxImage)
  return [...(isLoaded ? [loaded, ...own] : [...own, loaded]), { name, hasBusybox: false }]
}

function whyLeftOut(node: Node): string | undefined {
  if (!isReady(node)) return 'not Ready'
  if (node.spec?.unschedulable) return 'cordoned'
  return (node.metadata?.labels?.['kubernetes.io/os'] ?? 'linux') === 'linux' ? undefined : 'not Linux'
}

const cordonTaint = 'node.kubernetes.io/unschedulable'

const kindLabels = [
  'holdfast.dev/group',
  'topology.kubernetes.io/zone',
  'node-role.kubernetes.io/control-plane',
]

export function trialNode(node: Node): TrialNode {
  const leftOut = whyLeftOut(node)
  return {
    name: node.metadata?.name ?? '',
    kind: JSON.stringify(kindLabels.map((label) => node.metadata?.labels?.[label])),
    taints: (node.spec?.taints ?? []).filter(({ effect }) => effect !== 'PreferNoSchedule'),
    unwell: unwellConditions(node),
    images: imagesOf(node),
    ...(leftOut && { leftOut }),
  }
}

/**
 * At most `most` nodes, from each kind in turn. Within a kind, those that are not well come first.
 * @param offset where to begin among the kinds and within each, so that repeated trials reach every node
 */
export function sample(nodes: readonly TrialNode[], most: number, offset: number): TrialNode[] {
  const turned = <T>(all: readonly T[]): T[] => [
    ...all.slice(offset % all.length),
    ...all.slice(0, offset % all.length),
  ]
  const unwellFirst = (one: TrialNode, other: TrialNode): number => other.unwell.length - one.unwell.length
  const ranked = turned([...Map.groupBy(nodes, ({ kind }) => kind).values()]).flatMap((same) =>
    turned(same)
      .toSorted(unwellFirst)
      .map((node, rank) => ({ node, rank })),
  )
  const chosen = ranked
    .toSorted((one, other) => one.rank - other.rank || unwellFirst(one.node, other.node))
    .slice(0, most)
  return nodes.filter((node) => chosen.some((one) => one.node === node))
}

/** The node whose turn it is, and the next one as its peer. @param nodes sorted by name, as the API lists them */
export const inTurn = (nodes: readonly TrialNode[], from: string): TrialNode[] =>
  [...nodes.filter(({ name }) => name >= from), ...nodes.filter(({ name }) => name < from)].slice(0, 2)

/** The trial tolerates every taint. This says if a pod without tolerations would find no node. */
export function whyNoRoom(nodes: readonly TrialNode[]): string | undefined {
  const reasons = nodes.map(({ leftOut, taints }) => leftOut ?? (taints[0] && `tainted ${taints[0].key}`))
  if (reasons.includes(undefined)) return undefined
  return `no node takes a pod without tolerations: they are ${[...new Set(reasons)].join(', or ')}`
}

/**
 * Whether the nodes that are meant for ordinary pods are all cordoned or full. Unlike a taint, that is no lasting choice.
 * @param full the nodes that had no room for the trial's pod
 */
export function whyUnschedulable(nodes: readonly TrialNode[], full: readonly string[]): string | undefined {
  const ordinary = nodes.filter(({ taints }) => taints.every(({ key }) => key === cordonTaint))
  const isBlocked = ({ name, leftOut }: TrialNode): boolean => leftOut === 'cordoned' || full.includes(name)
  if (ordinary.length === 0 || !ordinary.every(isBlocked)) return undefined
  const reasons = ordinary.map(({ name, leftOut }) => `${name} is ${leftOut ?? 'full'}`)
  return inBrief(`no node takes a pod without tolerations: ${reasons.join(', ')}`)
}
