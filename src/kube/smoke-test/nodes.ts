import { busyboxImage, sandboxImage } from '../../base/constants.ts'
import { condition, isReady, type Node, type Taint } from '../api/objects.ts'
import { shortenMessage } from './findings.ts'

/** Selects the nodes and images for the smoke test. Pure. */

export interface SmokeTestImage {
  name: string
  /** Without BusyBox, only pod startup can be tested. */
  hasBusybox: boolean
  /** Default: `Never`. */
  pullPolicy?: 'IfNotPresent'
}

export interface SmokeTestNode {
  name: string
  /** Nodes of the same kind tend to fail in the same way. */
  kind: string
  taints: readonly Taint[]
  /** Its unhealthy conditions. */
  unwell: readonly string[]
  /** Best first. A node lists only its 50 largest images, so some are guesses. */
  images: readonly SmokeTestImage[]
  /** Why the node is skipped. */
  leftOut?: string | undefined
  /** As its kubelet reports it. Holdfast may have no assets for it. */
  architecture: string
  /** Holdfast can load images only into containerd. */
  runsContainerd: boolean
}

/** Most conditions indicate a problem when True. These suffixes indicate the opposite. */
const isGoodIfTrue = (type: string): boolean => /(?<!Not)(Ready|Healthy|Available|IsVoter)$/.test(type)

/** A node's unhealthy conditions, including third-party ones. */
export function unhealthyConditions(node: Node): string[] {
  const ready = condition(node, 'Ready')
  // If kubelet stops reporting, all its conditions are Unknown.
  const conditions = ready?.status === 'Unknown' ? [ready] : (node.status?.conditions ?? [])
  return conditions
    .filter(({ type, status }) => status !== (isGoodIfTrue(type) ? 'True' : 'False'))
    .map(({ type, status, reason, message }) => {
      const why = [reason, message].filter(Boolean).join(': ')
      return `${type}=${status}${why && ` (${why})`}`
    })
}

/** The official sandbox image is about 300 KB. Ours includes BusyBox, which puts it above this size. */
const busyboxBytes = 800_000

/** The BusyBox of Kubernetes' own node tests (test/e2e_node/image_list.go), in the sandbox image's registry. */
const upstreamBusybox = `${sandboxImage.split('/')[0]}/e2e-test-images/busybox@sha256:a9155b13325b2abef48e71de77bb8ac015412a566829f621d06bfae5c699b1b9`

function imagesOf(node: Node, mayPull: boolean): SmokeTestImage[] {
  const listed = (node.status?.images ?? []).flatMap(({ names = [], sizeBytes = 0 }) =>
    names.map((name) => ({ name, sizeBytes })),
  )
  const sandbox = listed.find(({ name }) => /\/pause:[^/]+$/.test(name))
  const name = sandbox?.name ?? sandboxImage
  const loaded = { name: busyboxImage, hasBusybox: true }
  const own = sandbox && sandbox.sizeBytes < busyboxBytes ? [] : [{ name, hasBusybox: true }]
  const isLoaded = listed.some((image) => image.name === busyboxImage)
  const upstream: SmokeTestImage = {
    name: upstreamBusybox,
    hasBusybox: true,
    ...(mayPull && { pullPolicy: 'IfNotPresent' }),
  }
  // A list without the sandbox image is incomplete.
  const mayHaveUpstream = mayPull || !sandbox || listed.some((image) => image.name === upstreamBusybox)
  return [
    ...(isLoaded ? [loaded, ...own] : [...own, loaded]),
    ...(mayHaveUpstream ? [upstream] : []),
    { name, hasBusybox: false },
  ]
}

/** A node with too many images to list its sandbox image probably has the same one as another node. */
export function sharingSandboxImages(nodes: readonly SmokeTestNode[]): SmokeTestNode[] {
  const sandboxOf = ({ images }: SmokeTestNode): string => images.at(-1)?.name ?? sandboxImage
  const all = [...new Set(nodes.map(sandboxOf))].map((name) => ({ name, hasBusybox: false }))
  return nodes.map((node) => ({
    ...node,
    images: [...node.images, ...all.filter(({ name }) => name !== sandboxOf(node))],
  }))
}

function whySkipped(node: Node): string | undefined {
  if (!isReady(node)) return 'not Ready'
  if ((node.metadata?.labels?.['kubernetes.io/os'] ?? 'linux') !== 'linux') return 'not Linux'
  return node.spec?.unschedulable ? 'cordoned' : undefined
}

const cordonTaint = 'node.kubernetes.io/unschedulable'

const kindLabels = [
  'holdfast.dev/group',
  'topology.kubernetes.io/zone',
  'node-role.kubernetes.io/control-plane',
]

export function toSmokeTestNode(node: Node, mayPull = false): SmokeTestNode {
  const leftOut = whySkipped(node)
  const { architecture = 'unknown', containerRuntimeVersion } = node.status?.nodeInfo ?? {}
  return {
    name: node.metadata?.name ?? '',
    kind: JSON.stringify(kindLabels.map((label) => node.metadata?.labels?.[label])),
    taints: (node.spec?.taints ?? []).filter(({ effect }) => effect !== 'PreferNoSchedule'),
    unwell: unhealthyConditions(node),
    images: imagesOf(node, mayPull),
    architecture,
    runsContainerd: containerRuntimeVersion?.startsWith('containerd:') ?? true,
    ...(leftOut && { leftOut }),
  }
}

/**
 * Picks up to `most` nodes, round-robin across kinds. Within a kind, unhealthy nodes come first.
 * @param offset rotates the kinds and the nodes within each, so that repeated smoke tests cover every node
 */
export function sample(nodes: readonly SmokeTestNode[], most: number, offset: number): SmokeTestNode[] {
  const turned = <T>(all: readonly T[]): T[] => [
    ...all.slice(offset % all.length),
    ...all.slice(0, offset % all.length),
  ]
  const unwellFirst = (one: SmokeTestNode, other: SmokeTestNode): number =>
    other.unwell.length - one.unwell.length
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
export const nextNodePair = (nodes: readonly SmokeTestNode[], from: string): SmokeTestNode[] =>
  [...nodes.filter(({ name }) => name >= from), ...nodes.filter(({ name }) => name < from)].slice(0, 2)

/** The smoke test tolerates every taint, so check separately that a pod without tolerations could be scheduled. */
export function whyNoUntaintedNode(nodes: readonly SmokeTestNode[]): string | undefined {
  const reasons = nodes.map(({ leftOut, taints }) => leftOut ?? (taints[0] && `tainted ${taints[0].key}`))
  if (reasons.includes(undefined)) return undefined
  return `no node can run a pod without tolerations: they are ${[...new Set(reasons)].join(', or ')}`
}

/**
 * Reports when all nodes for regular workloads are cordoned or full. Unlike a taint, that is not meant to be permanent.
 * @param full the nodes that had no capacity for the test pod
 */
export function whyUnschedulable(
  nodes: readonly SmokeTestNode[],
  full: readonly string[],
): string | undefined {
  const ordinary = nodes.filter(({ taints }) => taints.every(({ key }) => key === cordonTaint))
  const isBlocked = ({ name, leftOut }: SmokeTestNode): boolean =>
    leftOut === 'cordoned' || full.includes(name)
  if (ordinary.length === 0 || !ordinary.every(isBlocked)) return undefined
  const reasons = ordinary.map(({ name, leftOut }) => `${name} is ${leftOut ?? 'full'}`)
  return shortenMessage(`no node can run a pod without tolerations: ${reasons.join(', ')}`)
}
