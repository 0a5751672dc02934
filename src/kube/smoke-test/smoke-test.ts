import { randomBytes } from 'node:crypto'
import type { NodeTest } from '../../core/baseline/baseline.ts'
import type { NodeResult } from '../../core/baseline/compare.ts'
import { isKubeReason, type KubeApi } from '../api/api.ts'
import type { Namespace, Node, Service } from '../api/objects.ts'
import { apiAddresses, type Connections, type Networking, testConnections } from './connections.ts'
import { type Finding, failure, ofNodes, pass, refusal, type SmokeTestStep, warning } from './findings.ts'
import {
  createNamespace,
  deleteNamespace,
  emptySharedNamespace,
  ensureSharedNamespace,
  pathOf,
  sweep,
} from './namespaces.ts'
import {
  type SmokeTestNode,
  sharingSandboxImages,
  toSmokeTestNode,
  whyNoUntaintedNode,
  whyUnschedulable,
} from './nodes.ts'
import { smokeTestPriorityClass, smokeTestService } from './objects.ts'
import { hasBusybox, type PodStart, type SmokeTestContext, startPods } from './pods.ts'

export interface SmokeTestTimeouts {
  startMs: number
  connectMs: number
  deleteMs: number
}

/** For interactive use: an unhealthy cluster is reported within half a minute. */
export const shortTimeouts: SmokeTestTimeouts = { startMs: 17_000, connectMs: 8_000, deleteMs: 20_000 }
export const longTimeouts: SmokeTestTimeouts = { startMs: 45_000, connectMs: 15_000, deleteMs: 40_000 }

export interface SmokeTestOptions {
  networking: Networking
  /** Chooses among the nodes that can run a pod. */
  choose(nodes: readonly SmokeTestNode[]): SmokeTestNode[]
  /** Nodes that are known not to start pods, with the reason. */
  leftOut?: ReadonlyMap<string, string>
  /** Lets nodes without BusyBox pull it. Not for periodic tests, because a hanging pull delays a node's other pulls. */
  mayPull?: boolean
  /** Also connects to the API. Not for periodic tests: a master that is down says nothing about the tested node. */
  testsApi?: boolean
  limits: SmokeTestTimeouts
  /** Cancels the smoke test. It still cleans up, but its findings are meaningless. */
  signal?: AbortSignal
}

export interface SmokeTestResult<Step extends SmokeTestStep = SmokeTestStep> {
  findings: Record<Step, Finding> & Pick<Connections, 'api'>
  /** The nodes that were chosen. */
  nodes: string[]
  /** The chosen nodes that have no BusyBox image. */
  withoutBusybox: string[]
}

const maxNamed = 5
const priorityClasses = '/apis/scheduling.k8s.io/v1/priorityclasses'

async function listNodes(api: KubeApi, mayPull = false): Promise<SmokeTestNode[]> {
  const nodes: SmokeTestNode[] = []
  await api.each<Node>('/api/v1/nodes', (node) => nodes.push(toSmokeTestNode(node, mayPull)))
  return sharingSandboxImages(nodes)
}

const skipped = (why: string): Finding => warning(`skipped: ${why}`)

export type PodStepsResult = SmokeTestResult<NodeTest>

const withoutPods = (pods: Finding, rest = skipped('no pod has started')): PodStepsResult => ({
  findings: { pods, dns: rest, service: rest, network: rest },
  nodes: [],
  withoutBusybox: [],
})

const whenUnwatched = (error: unknown): PodStepsResult => withoutPods(refusal('watching the pods', error))

/** Runs only the steps that use pods, in the shared namespace. Policy engines and audit rules react to the others. */
export async function runPodSteps(api: KubeApi, options: SmokeTestOptions): Promise<PodStepsResult> {
  const namespace = await ensureSharedNamespace(api).catch((error: unknown) =>
    refusal('creating a namespace', error),
  )
  if ('result' in namespace) return withoutPods(namespace)
  await emptySharedNamespace(api)
  const run = `trial-${randomBytes(4).toString('hex')}`
  const priorityClass = await ensurePriorityClass(api, namespace)
  return testPods({ api, namespace, run, priorityClass, signal: options.signal }, options)
    .catch(whenUnwatched)
    .finally(() => emptySharedNamespace(api, run))
}

/** Exercises the cluster as a workload would, in a dedicated namespace. Cluster errors are returned as findings. */
export async function runSmokeTest(api: KubeApi, options: SmokeTestOptions): Promise<SmokeTestResult> {
  const { limits, signal } = options
  const site = await setUp(api, signal, 'failed')
  if ('result' in site) {
    const rest = skipped('the smoke test has no namespace')
    // A Secret that cannot be decrypted is still worth reporting.
    const listed = await listSecrets(api, limits)
    const secrets = listed.result === 'passed' ? rest : listed
    const { findings, ...none } = withoutPods(rest, rest)
    return { findings: { ...findings, secrets, namespace: site }, ...none }
  }
  // Kubernetes waits five seconds before emptying a namespace, so test deletion on a second one while the pods start.
  const wait = { timeoutMs: limits.deleteMs, signal }
  const deletion = createNamespace(api).then(
    (second) => deleteNamespace(api, second, wait),
    (error: unknown) => refusal('creating a second namespace', error),
  )
  const [{ findings, ...rest }, secrets] = await Promise.all([
    testPods(site, options).catch(whenUnwatched),
    testSecrets(site, limits),
  ])
  const refused = await tearDown(site)
  const namespace = await deletion
  // The main namespace will get stuck too, and must be finalized.
  if (/DiscoveryFailed/.test(namespace.reason)) await deleteNamespace(api, site.namespace, wait)
  return { findings: { ...findings, secrets, namespace: refused ?? namespace }, ...rest }
}

export interface TestedNode extends NodeResult {
  lacksBusybox: boolean
}

/**
 * Tests pod start and connections on each chosen node, also if it is cordoned.
 * @param choose gets every node
 */
export async function testNodes(
  api: KubeApi,
  options: Pick<SmokeTestOptions, 'choose' | 'networking' | 'limits' | 'signal'>,
): Promise<Map<string, TestedNode>> {
  const nodes = options.choose(await listNodes(api))
  if (nodes.length === 0) return new Map()
  const withoutPod = (pods: Finding): Map<string, TestedNode> =>
    new Map(
      nodes.map(({ name }) => [
        name,
        { tests: withoutPods(pods).findings, hadPod: false, lacksBusybox: false },
      ]),
    )
  // Stuck namespaces do not prevent workloads from starting.
  const site = await setUp(api, options.signal, 'warning')
  if ('result' in site) return withoutPod(site)
  try {
    const { starts, servers, connections, withoutBusybox } = await exercise(site, nodes, options, true)
    const resultOf = (start: PodStart): TestedNode => {
      const { name } = start.node
      const lacksBusybox = withoutBusybox.includes(name)
      const unserved = skipped(lacksBusybox ? 'no BusyBox image' : 'no pod has started')
      const on = (step: 'dns' | 'service' | 'network'): Finding => {
        const { all, byNode } = connections[step]
        if (!servers.includes(start)) return unserved
        return all.isVacuous ? skipped('no pod on another node') : (byNode?.get(name) ?? all)
      }
      const tests = {
        pods: withConditions(start),
        dns: on('dns'),
        service: on('service'),
        network: on('network'),
      }
      return { tests, hadPod: start.pod !== undefined, lacksBusybox }
    }
    return new Map(starts.map((start) => [start.node.name, resultOf(start)]))
  } finally {
    await tearDown(site)
  }
}

/** @param whenCrowded the result if too many namespaces from earlier smoke tests are stuck */
async function setUp(
  api: KubeApi,
  signal: AbortSignal | undefined,
  whenCrowded: Finding['result'],
): Promise<SmokeTestContext | Finding> {
  try {
    const obstacle = await sweep(api)
    if (obstacle) return { ...obstacle, result: whenCrowded }
    const namespace = await createNamespace(api)
    return { api, namespace, run: 'trial', priorityClass: await ensurePriorityClass(api, namespace), signal }
  } catch (error) {
    return refusal('creating a namespace', error)
  }
}

/** Undefined if it is forbidden, so that the pods get the default priority. */
const ensurePriorityClass = (api: KubeApi, namespace: Namespace): Promise<string | undefined> =>
  api.create(priorityClasses, smokeTestPriorityClass(namespace)).then(
    ({ metadata }) => metadata?.name,
    (error: unknown) => (isKubeReason(error, 'AlreadyExists') ? namespace.metadata?.name : undefined),
  )

/** Deletes the pods immediately and leaves the rest to Kubernetes. @returns why the namespace was not deleted */
async function tearDown({ api, namespace, priorityClass }: SmokeTestContext): Promise<Finding | undefined> {
  const refused = await api.delete(pathOf(namespace)).then(
    () => undefined,
    (error: unknown) => refusal('deleting a namespace', error),
  )
  await api.delete(`${pathOf(namespace)}/pods`).catch(() => {})
  if (priorityClass) await api.delete(`${priorityClasses}/${priorityClass}`).catch(() => {})
  return refused
}

const withConditions = ({ node: { unwell }, finding: { result, reason } }: PodStart): Finding => ({
  result,
  reason: result === 'failed' && unwell.length > 0 ? `${reason} (the node has ${unwell.join(', ')})` : reason,
})

/** Starts a pod on each node, and tests the connections of those that have BusyBox. */
async function exercise(
  site: SmokeTestContext,
  nodes: readonly SmokeTestNode[],
  { networking, limits, testsApi }: Pick<SmokeTestOptions, 'networking' | 'limits' | 'testsApi'>,
  skipsScheduler: boolean,
) {
  const { api, namespace } = site
  const [apis, service, starts] = await Promise.all([
    testsApi ? apiAddresses(api) : [],
    api.create<Service>(`${pathOf(namespace)}/services`, smokeTestService(site.run)).then(
      ({ spec }) => spec?.clusterIP ?? '',
      (error: unknown) => refusal('creating a Service', error),
    ),
    startPods(site, nodes, { timeoutMs: limits.startMs, skipsScheduler }),
  ])
  const started = starts.filter(({ finding }) => finding.result === 'passed')
  const servers = started.filter(hasBusybox)
  const withoutBusybox = starts
    .filter((one) => one.finding.needsOtherImage || (started.includes(one) && !hasBusybox(one)))
    .map(({ node }) => node.name)
  const unserved = {
    all: skipped(withoutBusybox.length > 0 ? lacking(withoutBusybox) : 'no pod has started'),
  }
  const connections: Connections =
    servers.length > 0
      ? await testConnections(site, servers, { networking, service, apis, timeoutMs: limits.connectMs })
      : { dns: unserved, service: unserved, network: unserved }
  return { starts, servers, connections, withoutBusybox }
}

const lacking = (nodes: readonly string[]): string => `no BusyBox image on ${nodes.join(', ')}`

async function testPods(site: SmokeTestContext, options: SmokeTestOptions) {
  const { choose, leftOut, mayPull } = options
  const all = (await listNodes(site.api, mayPull)).map((node) => ({
    ...node,
    leftOut: leftOut?.get(node.name) ?? node.leftOut,
  }))
  const nodes = choose(all.filter((node) => !node.leftOut))
  const { starts, servers, connections, withoutBusybox } = await exercise(site, nodes, options, false)
  const inPart = (finding: Finding): Finding =>
    finding.result === 'passed' && withoutBusybox.length > 0
      ? warning(`${finding.reason}; ${lacking(withoutBusybox)}`)
      : finding
  const findings = {
    pods: evaluateStarts(all, starts),
    dns: inPart(connections.dns.all),
    service: inPart(connections.service.all),
    ...(connections.api && { api: inPart(connections.api) }),
    network:
      servers.length === 1 && starts.length > 1
        ? skipped('only one pod can serve')
        : inPart(connections.network.all),
  }
  return { findings, nodes: nodes.map(({ name }) => name), withoutBusybox }
}

/** Also reports which nodes were tested. Pure. */
function evaluateStarts(all: readonly SmokeTestNode[], starts: readonly PodStart[]): Finding {
  const noRoom = all.length === 0 ? 'the cluster has no nodes' : whyNoUntaintedNode(all)
  const full = starts.filter(({ finding }) => finding.isFull).map(({ node }) => node.name)
  const blocked = whyUnschedulable(all, full)
  if (blocked) return failure(blocked)
  if (starts.length === 0) return warning(`skipped: ${noRoom}`)
  const left = all.flatMap(({ name, leftOut }) => (leftOut ? [`${name} (${leftOut})`] : []))
  const usable = all.length - left.length
  const scope = [
    starts.length < usable
      ? `on a sample of ${starts.length} of ${usable} nodes: ${starts.map(({ node }) => node.name).join(', ')}`
      : `on ${usable} of ${all.length} nodes`,
    ...(left.length > 0
      ? [`excluded: ${left.slice(0, maxNamed).join(', ')}${left.length > maxNamed ? ', …' : ''}`]
      : []),
  ].join('; ')
  const found = ofNodes(
    starts.map((one) => [one.node.name, withConditions(one)]),
    scope,
  )
  return found.result === 'passed' && noRoom ? warning(`${scope}; ${noRoom}`) : found
}

async function testSecrets(
  { api, namespace }: SmokeTestContext,
  limits: SmokeTestTimeouts,
): Promise<Finding> {
  const secret = { metadata: { name: 'trial' }, stringData: { trial: 'nothing secret' } }
  const refused = await api.create(`${pathOf(namespace)}/secrets`, secret).then(
    () => undefined,
    (error: unknown) => refusal('writing a Secret', error),
  )
  const listed = await listSecrets(api, limits)
  return listed.result === 'failed' ? listed : (refused ?? listed)
}

/**
 * Requests only metadata, which still makes the apiserver decrypt every Secret. If its cache has failed, it serves a
 * paginated list from etcd, and the error then identifies the key. Source: `shouldDelegateListOnNotReadyCache`.
 */
async function listSecrets(api: KubeApi, { startMs }: SmokeTestTimeouts): Promise<Finding> {
  const accept = 'application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1'
  const query = new URLSearchParams({ limit: '200' })
  const deadline = performance.now() + startMs
  let count = 0
  try {
    while (performance.now() < deadline) {
      const text = await api.rawGet(`/api/v1/secrets?${query}`, { accept, timeoutMs: startMs })
      const { metadata, items } = JSON.parse(text) as {
        metadata: { continue?: string }
        items: unknown[] | null
      }
      count += items?.length ?? 0
      if (!metadata.continue) return pass(`one written, ${count} listed`)
      query.set('continue', metadata.continue)
    }
    return warning(`timed out after listing ${count}`)
  } catch (error) {
    return refusal('listing Secrets', error)
  }
}
