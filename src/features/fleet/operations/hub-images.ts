import { readFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import { cachedAgent } from '../../../assets/agent-cache.ts'
import { type Architecture, architecture } from '../../../assets/architecture.ts'
import { engineRecipe, imageOf, nodeImageRecipe } from '../../../assets/fleet.ts'
import { obtain } from '../../../assets/recipe.ts'
import { assetContext } from '../../../assets/resolve.ts'
import { HoldfastError, InvalidInputError } from '../../../base/errors.ts'
import { sha256OfFile } from '../../../base/exec/local.ts'
import { type Deployment, isReady, type Node } from '../../../kube/api/objects.ts'
import { masterLabel } from '../../../kube/kubeadm/nodes.ts'
import { loadImage } from '../../../operations/machines/load-image.ts'
import { openCluster } from '../../../operations/operation.ts'
import { keys } from '../../../state/store/keys.ts'
import { masterImagesFormat } from '../../../state/store/master-images.ts'
import { hubPaths, marks } from '../engine-api.ts'
import { digestOf, type Programs } from '../hub-objects.ts'
import type { Manifest } from '../manifest.ts'
import type { Fleet } from '../records.ts'
import { reach, type Session } from './session.ts'

/**
 * The engine and loop images. The local cloud loads them on all future machines, and AWS on future masters. Existing
 * hosts that have them get a node label.
 */

const loopEntry = join(import.meta.dirname, '..', 'loop', `main${extname(import.meta.filename)}`)

const isLocal = ({ traits }: Session, { hub }: Fleet): boolean => traits.get(hub)?.isLocal ?? true

async function readyNodes(session: Session, { hub }: Fleet): Promise<Node[]> {
  const { items } = await reach(session, hub).api.list<Node>('/api/v1/nodes')
  return items.filter(isReady)
}

/**
 * A node that is not Ready may be a leftover, so it counts only while none is Ready.
 * @param mastersOnly whether the other machines get no images
 * @throws InvalidInputError if these machines have several architectures
 * @throws HoldfastError `cluster-not-ready` if no node has reported one
 */
async function architectureOf(session: Session, fleet: Fleet, mastersOnly: boolean): Promise<Architecture> {
  if (isLocal(session, fleet)) return architecture()
  const { items } = await reach(session, fleet.hub).api.list<Node>('/api/v1/nodes')
  const all = items.filter(({ metadata }) => !mastersOnly || masterLabel in (metadata?.labels ?? {}))
  const nodes = all.some(isReady) ? all.filter(isReady) : all
  const [kind, other] = new Set(nodes.flatMap(({ status }) => status?.nodeInfo?.architecture || []))
  if (other)
    throw new InvalidInputError(
      `${fleet.hub} has both ${kind} and ${other} ${mastersOnly ? 'masters' : 'machines'}`,
      [],
      'Specify a hub with a single architecture.',
    )
  if (kind) return architecture(kind)
  throw new HoldfastError('cluster-not-ready', `No node of ${fleet.hub} has reported its architecture`, {
    remedy: `Check \`holdfast validate cluster ${fleet.hub}\`, and rerun the command.`,
  })
}

async function recipesOf(session: Session, fleet: Fleet) {
  const { home, report, stop } = session.operation
  const cluster = await openCluster(session.operation, fleet.hub)
  const arch = await architectureOf(session, fleet, cluster.cloud.upload !== undefined)
  const context = await assetContext({ cache: home.cache, report, stop })
  const [engine, node] = [engineRecipe(arch), nodeImageRecipe(arch, context)]
  const isKept = isLocal(session, fleet) || cluster.cloud.upload !== undefined
  return {
    arch,
    context,
    engine,
    node,
    cluster,
    label: isKept ? undefined : digestOf([imageOf(engine), imageOf(node)]),
  }
}

/** Does not build the images. */
export async function programsOf(session: Session, fleet: Fleet): Promise<Programs> {
  const [{ arch, engine, node, cluster, label }, { path }] = await Promise.all([
    recipesOf(session, fleet),
    cachedAgent(loopEntry, session.operation.home.cache),
  ])
  const loop = await readFile(path, 'utf8')
  // A rolling update then refuses to replace the masters with ones that cannot run the images.
  const masters = cluster.cloud.upload && { [masterLabel]: '', 'kubernetes.io/arch': arch }
  const nodeSelector = label ? { [marks.images]: label } : masters
  return { engineImage: imageOf(engine), nodeImage: imageOf(node), loop, nodeSelector }
}

/** @returns the engine's CRDs */
export async function loadImages(session: Session, fleet: Fleet): Promise<Manifest[]> {
  const { arch, context, engine, node, cluster, label } = await recipesOf(session, fleet)
  const { cloud } = cluster
  const assets = [await obtain(node, context), await obtain(engine, context)] as const
  // Upload first, so that a master that starts in the meantime gets the images either at boot or from the import.
  if (cloud.upload) {
    const archives: string[] = []
    for (const path of assets.map(({ dir }) => join(dir, 'image.tar'))) {
      const sha256 = await sha256OfFile(path)
      await cloud.upload(fleet.hub, { path, sha256 })
      archives.push(sha256)
    }
    await session.operation.store.put(
      keys.masterImages(fleet.hub),
      masterImagesFormat.write({ archives, architecture: arch }),
    )
  }
  const nodes = label ? await readyNodes(session, fleet) : []
  // Member hosts may have the same names as hub hosts.
  const operation = label ? session.operation.fork({}) : session.operation
  const hub = label ? await openCluster(operation, fleet.hub) : cluster
  const only =
    cloud.upload &&
    (await cloud.observe(fleet.hub)).machines.flatMap(({ id, role }) => (role === 'master' ? id : []))
  const imports: string[] = []
  const onImported = (id: string): number => imports.push(id)
  for (const { dir, name } of assets)
    await loadImage(operation, hub, {
      source: name,
      path: join(dir, 'image.tar'),
      isOwn: true,
      only,
      onImported,
    })
  for (const { metadata: { name } = {} } of nodes)
    if (imports.filter((id) => id === name).length === assets.length)
      await labelNode(session, fleet, name, label)
  return JSON.parse(await readFile(join(assets[1].dir, 'crds.json'), 'utf8')) as Manifest[]
}

const labelNode = (
  session: Session,
  { hub }: Fleet,
  node: string | undefined,
  label: string | undefined,
): Promise<unknown> =>
  reach(session, hub).api.patch(`/api/v1/nodes/${node}`, {
    metadata: { labels: { [marks.images]: label ?? null } },
  })

/** Does not remove the images from the machines. */
export async function forgetImages(session: Session, fleet: Fleet): Promise<void> {
  const [{ store }, key] = [session.operation, keys.masterImages(fleet.hub)]
  if (await store.get(key)) await store.delete(key)
  const { items } = await reach(session, fleet.hub).api.list(
    `/api/v1/nodes?labelSelector=${encodeURIComponent(marks.images)}`,
  )
  for (const { metadata } of items) await labelNode(session, fleet, metadata?.name, undefined)
}

/** Masters on existing hosts that have joined the hub since the images were loaded, or were down then. */
export async function nodesWithoutImages(session: Session, fleet: Fleet): Promise<string[]> {
  if (!session.traits.get(fleet.hub)?.declaredMasters.length || !session.reached.has(fleet.hub)) return []
  const engine = await reach(session, fleet.hub).api.tryGet<Deployment>(`${hubPaths.deployments}/engine`)
  const wanted = engine?.spec?.template.spec?.nodeSelector?.[marks.images]
  return (await readyNodes(session, fleet)).flatMap(({ metadata: { name = '', labels = {} } = {} }) =>
    wanted !== undefined && masterLabel in labels && labels[marks.images] !== wanted ? name : [],
  )
}
