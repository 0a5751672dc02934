import { messageOf } from '../../../base/errors.ts'
import { readAllFacts, requireFacts } from '../../../base/exec/facts.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { clockSkewMs } from '../../../base/exec/system-facts.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { type HostFacts, readHostFacts } from '../host/facts.ts'
import { type RescueKind, rescueFolder } from '../host/paths.ts'
import { fileContents } from '../host/read-files.ts'
import { nodesAuthority } from '../manifests/needed-files.ts'
import type { StepContext } from '../steps/step-context.ts'

/** A node as a rescue sees it. Never log it: it has private keys. */
export interface RescueHost {
  name: string
  /** Its SSH address in the spec. */
  address: string
  host: SshHost
  facts: HostFacts
  /** By path. */
  texts: ReadonlyMap<string, string>
  /** What an unfinished rescue has replaced, by the original path. */
  originals: ReadonlyMap<string, string>
  /** How far its clock is from this workstation's. */
  skewMs: number
}

export async function readForRescue(
  node: Pick<RescueHost, 'name' | 'address' | 'host' | 'facts'>,
  kind: RescueKind,
  paths: readonly string[],
): Promise<RescueHost> {
  const wanted = [...new Set([nodesAuthority, ...paths])]
  const contents = fileContents(wanted.flatMap((path) => [path, rescueFolder(kind) + path]))
  const { contents: printed, clockSkewMs: skewMs } = await readAllFacts(node.host, { contents, clockSkewMs })
  const under = (prefix: string): Map<string, string> =>
    new Map(
      wanted.flatMap((path) =>
        printed.has(prefix + path) ? [[path, printed.get(prefix + path) ?? '']] : [],
      ),
    )
  return { ...node, texts: under(''), originals: under(rescueFolder(kind)), skewMs: Math.abs(skewMs) }
}

/** Reads these files on every node, without the API. A host that is unreachable or no such node only causes a warning. */
export async function observeForRescue(
  { cluster, hostOf, warn }: StepContext,
  kind: RescueKind,
  paths: readonly string[],
): Promise<RescueHost[]> {
  async function read({ name, address }: { name: string; address: string }): Promise<RescueHost> {
    const host = hostOf(name, address)
    const facts = requireFacts(await readHostFacts(host), ['pods', 'sparePods', 'authority'])
    if (!facts.files.includes('kubelet.conf')) throw new Error('it is not a node')
    if ((facts.nodeName ?? name) !== name) throw new Error(`its address leads to ${facts.nodeName}`)
    return readForRescue({ name, address, host, facts }, kind, paths)
  }
  const skip = (name: string, why: string): [] => {
    warn(`${name} is left as it is: ${why}`)
    return []
  }
  const found = await mapLimit(cluster.spec.hosts ?? [], hostsAtOnce, (one) =>
    read(one).catch((error: unknown) => skip(one.name, messageOf(error))),
  )
  const hosts = found.flat()
  // An address may belong to another cluster's node by now.
  const known = hosts.filter(holdsKeys).flatMap(({ facts }) => facts.authority ?? [])
  return hosts.flatMap((one) =>
    known.includes(one.facts.authority ?? '') ? one : skip(one.name, "it lacks this cluster's CA"),
  )
}

export const isMaster = ({ facts }: Pick<RescueHost, 'facts'>): boolean =>
  facts.pods['kube-apiserver'] !== undefined

export const holdsKeys = (host: Pick<RescueHost, 'facts'>): boolean =>
  isMaster(host) || host.facts.sparePods !== undefined
