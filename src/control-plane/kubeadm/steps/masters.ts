import { basename, dirname } from 'node:path'
import { InvalidInputError } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { untilClear } from '../../../base/until.ts'
import { apiRoute, namesToCertify } from '../../../core/plan/api-route.ts'
import { asMaster, type HostNode, masterManifests, taintsNewMasters } from '../../../core/plan/host-node.ts'
import type { Node } from '../../../kube/api/objects.ts'
import { withEtcdNames, withMasters } from '../../../kube/kubeadm/cluster-configuration.ts'
import { markNode, nodePath, whyNotReady } from '../../../kube/kubeadm/nodes.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { imagesIn, type Manifests } from '../../../kube/kubeadm/static-pod.ts'
import type { KubeadmInput } from '../agent/master/kubeadm.ts'
import { editsFileOn } from '../host/facts.ts'
import { inheritedEditsFile, keyHistoryFile } from '../host/paths.ts'
import { kubeVipFor, obsoleteKubeVip } from '../manifests/kube-vip.ts'
import { clusterKeys, compareFiles, listNeeded, readNeeds, staleCopies } from '../manifests/needed-files.ts'
import { manifestsFor, masterHost, peerUrl } from '../manifests/new-manifests.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import { sharedNames } from '../observe/spares.ts'
import { restartKubeProxy, routeApi } from './endpoint.ts'
import { restartKubelet } from './kubelet.ts'
import {
  type ConnectedNode,
  hostsNamed,
  nodesNamed,
  type StepContext,
  untilReady,
  workingMaster,
} from './step-context.ts'

function kubeadmInput(
  { wanted, cluster }: StepContext,
  observed: ObservedCluster,
  { name, address }: HostNode,
): KubeadmInput {
  const names = namesToCertify(observed, wanted, cluster.spec.balancer)
  const ofEtcd = { server: sharedNames(observed, 'etcd server'), peer: sharedNames(observed, 'etcd peer') }
  return {
    configuration: withEtcdNames(withMasters(observed.configuration, observed.endpoint, names), ofEtcd),
    identity: { name, address, port: observed.endpoint.port },
  }
}

/** Gives new masters the images and cluster keys, and generates their certificates and kubeconfigs. Starts nothing. */
export async function prepareMasters(context: StepContext, names: readonly string[]): Promise<void> {
  const { agents } = context
  const observed = await context.observe()
  const model = workingMaster(context, observed)
  const { pods } = masterHost(observed, model.node)
  const joining = nodesNamed(context, observed, names).map(({ node, host }) => ({
    host,
    input: kubeadmInput(context, observed, node),
    images: [...imagesIn(pods), ...kubeVipFor(observed, node).images],
  }))
  // First, so that no host gets keys unless all can run a control plane.
  await Promise.all(
    joining.map(({ host, input, images }) => agents.run(host, 'pull-images', { ...input, images })),
  )
  const history = (observed.facts.get(model.node.name)?.files ?? [])
    .map(inKubernetes)
    .filter((path) => path === keyHistoryFile)
  const keys = await agents.run(model.host, 'read-files', { paths: [...clusterKeys, ...history] })
  const otherCas = await agents.run(model.host, 'read-other-cas')
  await Promise.all(
    joining.map(({ host, input }) => agents.run(host, 'prepare-master', { ...input, keys, otherCas })),
  )
}

const getsTaint = ({ taints, wanted }: StepContext, { nodes }: ObservedCluster, node: HostNode): boolean =>
  taints === undefined ? taintsNewMasters(nodes, wanted) : taints || !!node.isTainted

/** Gives spares all that a master has, except an etcd member. They hold the cluster keys, so they get the taint too. */
export async function prepareSpares(context: StepContext, names: readonly string[]): Promise<void> {
  await prepareMasters(context, names)
  const observed = await context.observe()
  for (const spare of nodesNamed(context, observed, names)) {
    const { name } = spare.node
    const isTainted = getsTaint(context, observed, spare.node)
    await markNode(await context.api(), name, { isMaster: false, isTainted })
    const manifests = await copyFromMaster(context, observed, spare, `${name}=${peerUrl(spare.node)}`)
    await context.agents.run(spare.host, 'keep-spare-manifests', { manifests })
  }
}

/**
 * Copies the files that an existing master's control plane reads, such as encryption and audit settings.
 * @returns the manifests for the new master
 */
export async function copyFromMaster(
  context: StepContext,
  observed: ObservedCluster,
  { node, host }: ConnectedNode,
  initialCluster?: string,
): Promise<Required<Manifests>> {
  const { agents } = context
  const model = workingMaster(context, observed, node.name)
  const source = masterHost(observed, model.node)
  const edits = editsFileOn(observed.facts.get(source.name))
  const needs = await readNeeds(model.host, source.pods, edits)
  const master = { name: source.name, host: model.host, files: await listNeeded(model.host, needs) }
  const copied = observed.facts.get(node.name)?.copied ?? []
  const { copies, blanks, problems } = await compareFiles(needs, master, host, copied)
  if (problems.length > 0) throw new InvalidInputError(`${node.name} cannot become a master`, problems)
  if (copies.length > 0)
    await agents.run(host, 'write-files', {
      files: await agents.run(model.host, 'read-files', { paths: copies }),
    })
  if (!node.member && copied.length > 0) {
    const stale = staleCopies(needs, master.files, await listNeeded(host, needs), copied)
    if (stale.length > 0) await host.run(['rm', '-f', '--', ...stale])
  }
  const generated = [...blanks, ...kubeVipFor(observed, node).files]
  if (generated.length > 0) await agents.run(host, 'write-files', { files: generated })
  // Hidden instead of deleted, because a former master's manifest is the administrator's.
  for (const path of obsoleteKubeVip(observed, node))
    await host.run(['mv', path, `${dirname(path)}/.${basename(path)}`])
  if (edits) {
    const files = await agents.run(model.host, 'read-files', { paths: [edits] })
    await agents.run(host, 'write-files', {
      files: files.map((file) => ({ ...file, path: inheritedEditsFile })),
    })
  }
  return manifestsFor(source, masterHost(observed, node), initialCluster)
}

/** Gives the apiservers certificates with the endpoint's name and the address of every master. */
export async function certifyMasters(context: StepContext, names: readonly string[]): Promise<void> {
  const observed = await context.observe()
  for (const { node, host } of nodesNamed(context, observed, names)) {
    await context.agents.run(host, 'certify', kubeadmInput(context, observed, node))
    await untilServed(context, host, observed.endpoint.name)
  }
}

/** Nodes must not use a name before the apiserver has loaded its certificate, which can take a minute. */
async function untilServed(
  { apiserverOn }: StepContext,
  host: ConnectedNode['host'],
  serverName: string,
): Promise<void> {
  await untilReady({ apiserverOn: async () => ({ ...(await apiserverOn(host)), serverName }) }, host)
}

/** One at a time, because each starting apiserver puts load on the others. */
export async function startMasters(context: StepContext, names: readonly string[]): Promise<void> {
  const observed = await context.observe()
  for (const next of nodesNamed(context, observed, names)) {
    context.progress(next.node.name)
    await startMaster(context, observed, next)
  }
}

async function startMaster(
  context: StepContext,
  observed: ObservedCluster,
  { node, host }: ConnectedNode,
): Promise<void> {
  // A master that is only missing its label keeps its manifests, and may be the only master.
  const isComplete = masterManifests.every((name) => node.manifests.includes(name))
  const {
    etcd: _,
    'kube-apiserver': apiserver,
    ...controllers
  }: Manifests = isComplete ? {} : await copyFromMaster(context, observed, { node, host })
  if (apiserver) await context.agents.run(host, 'start-pods', { manifests: { 'kube-apiserver': apiserver } })
  await untilReady(context, host)
  const nodes = observed.nodes.map((other) => (other.name === node.name ? asMaster(other) : other))
  const isRouted = !observed.endpoint.existing
  if (isRouted) {
    const { gateway, ...route } = apiRoute(
      asMaster(node),
      nodes,
      context.wanted,
      context.cluster.spec.balancer,
    )
    // A spare already runs keepalived. A worker gets it in a later step, together with the other masters' new peers.
    await routeApi(context, { node, host }, observed, {
      ...route,
      ...(node.isInPool && node.gateway && gateway && { gateway }),
    })
    await restartKubelet(context, { node, host })
  }
  await context.agents.run(host, 'start-pods', { manifests: controllers })
  const api = await context.api()
  // The label comes last, because it marks the master as fully set up.
  if (isRouted) await restartKubeProxy(api, node.name)
  await markNode(api, node.name, {
    isMaster: true,
    isTainted: getsTaint(context, observed, node),
  })
  // Without a pod network, no node is ready.
  if (node.notReady) return
  const reason = await untilClear(async () => whyNotReady(await api.get<Node>(nodePath(node.name))), {
    timeoutMs: 60_000,
    everyMs: 500,
  })
  if (reason !== undefined) throw new Error(`${node.name} is not ready: ${reason}`)
}

export async function renewCertificates(context: StepContext, names: readonly string[]): Promise<void> {
  for (const { name, host } of hostsNamed(context, names)) {
    context.progress(name)
    await context.agents.run(host, 'renew-certificates')
    await untilReady(context, host)
    await checkKubeconfigs(context, host)
  }
}

/** Only warns, because the endpoint may be down for another reason, and the other masters still need their renewal. */
export async function checkKubeconfigs({ agents, warn }: StepContext, host: Host): Promise<void> {
  for (const problem of await agents.run(host, 'check-kubeconfigs', { timeoutMs: 30_000 }))
    warn(
      `On ${host.name}, ${problem}. Check that its server is up, and that its \`certificate-authority-data\` has the CA of that server.`,
    )
}
