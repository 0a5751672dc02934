import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../../base/errors.ts'
import { type HostNode, hasControlPlane, isMaster, masterManifests } from '../../../core/plan/host-node.ts'
import { canCertify } from '../../../kube/kubeadm/cluster-configuration.ts'
import type { Manifests } from '../../../kube/kubeadm/static-pod.ts'
import { andList, truncated } from '../../../spec/nearest.ts'
import type { SettingsFinding } from '../../checks/settings/finding.ts'
import { addressesOf, type HostFacts } from '../host/facts.ts'
import { fingerprintsOf } from '../manifests/fingerprint.ts'
import { listNeeded, needsOf } from '../manifests/needed-files.ts'
import { podSettings } from '../manifests/pod-settings.ts'
import { unfinishedRotation } from '../pki/rotation-record.ts'
import type { Access } from './access.ts'
import type { ObservedCluster } from './observe.ts'

/** Compares spares with the masters, which an administrator may have changed by hand. */

type Observed = Pick<ObservedCluster, 'nodes' | 'facts'>

const certificates = {
  apiserver: (own: HostFacts) => own.certificateNames,
  'etcd server': (own: HostFacts) => own.etcdNames?.server ?? [],
  'etcd peer': (own: HostFacts) => own.etcdNames?.peer ?? [],
}

/** The names that most masters have in this certificate, apart from those of single hosts. Pure. */
export function sharedNames({ nodes, facts }: Observed, certificate: keyof typeof certificates): string[] {
  const lists = nodes.filter(isMaster).flatMap(({ name }) => {
    const own = facts.get(name)
    return own ? [certificates[certificate](own).map((one) => one.toLowerCase())] : []
  })
  const ofHosts = new Set([
    // kubeadm adds these two to each of etcd's certificates.
    ...(certificate === 'apiserver' ? [] : ['localhost', '0:0:0:0:0:0:0:1']),
    ...nodes.flatMap(({ name, address }) => [name, address]),
    // An address that a host has now may be the API's VIP.
    ...[...facts.values()].flatMap((own) => [
      own.hostname.toLowerCase(),
      ...(certificate === 'apiserver' ? [] : addressesOf(own)),
    ]),
  ])
  return [...new Set(lists.flat())].filter(
    (name) =>
      canCertify(name) &&
      !ofHosts.has(name) &&
      2 * lists.filter((list) => list.includes(name)).length > lists.length,
  )
}

/** Pure. */
function missingNames(observed: Observed, spare: HostFacts): string[] {
  return (Object.keys(certificates) as (keyof typeof certificates)[]).flatMap((certificate) => {
    const own = certificates[certificate](spare).map((name) => name.toLowerCase())
    const missing = sharedNames(observed, certificate).filter((name) => !own.includes(name))
    return missing.length > 0 ? `its ${certificate} certificate lacks ${andList(missing)}` : []
  })
}

/** The components that differ in what fingerprints omit, such as resources, probes and read-only mounts. Pure. */
const otherwiseDifferent = (master: Manifests, spare: Manifests): string[] =>
  masterManifests.filter((component) => {
    const [one, other] = [master, spare].map((manifests) => {
      const { variable, volume, field } = podSettings(manifests[component] ?? '', component)
      return [variable, volume, field]
    })
    return !isDeepStrictEqual(one, other)
  })

const maxNamedFiles = 5

/**
 * What each of these spares lacks to run the same control plane as some master. Changes nothing.
 * @returns nothing for a spare that matches
 */
export async function spareFindings(
  { hostOf }: Pick<Access, 'hostOf'>,
  observed: Observed,
  spares: readonly HostNode[],
): Promise<SettingsFinding[]> {
  if (spares.length === 0) return []
  const { nodes, facts } = observed
  const read = async (node: HostNode, manifests: Manifests = {}) => {
    const host = hostOf(node.name, node.internalIp)
    return { name: node.name, host, manifests, ...(await fingerprintsOf(host, manifests)) }
  }
  const reading = Promise.all(
    nodes.filter(hasControlPlane).map((node) => read(node, facts.get(node.name)?.pods).catch(() => [])),
  )
  async function differences(node: HostNode): Promise<string[]> {
    const own = facts.get(node.name)
    const [spare, masters] = [await read(node, own?.sparePods), (await reading).flat()]
    const names = own ? missingNames(observed, own) : []
    const alike = masters.filter(({ fingerprint }) => fingerprint === spare.fingerprint)
    const [model] = [...alike, ...masters]
    if (!model) throw new Error('no master can be read')
    if (alike.some(({ manifests }) => otherwiseDifferent(manifests, spare.manifests).length === 0))
      return names
    const [theirs, ours] = await Promise.all(
      [model, spare].map(({ host, manifests }) => listNeeded(host, needsOf(manifests))),
    )
    const files = [...new Set([...(theirs?.keys() ?? []), ...(ours?.keys() ?? [])])].filter(
      (path) => (theirs?.get(path)?.digest ?? '') !== (ours?.get(path)?.digest ?? ''),
    )
    const what =
      files.length > 0 ? `files (${truncated(files, maxNamedFiles).join(', ')})` : 'manifests or keys'
    return [...names, `its ${what} differ from those of ${model.name}`]
  }
  const found = spares.map(async (node): Promise<SettingsFinding[]> => {
    const subject = node.name
    try {
      const text = (await differences(node)).join(', and ')
      const remedy = 'Run `holdfast update cluster --yes`, and remove any file that only the spare has'
      return text ? [{ subject, state: 'differs', text: `this spare is out of date: ${text}`, remedy }] : []
    } catch (error) {
      return [{ subject, state: 'unknown', text: `this spare cannot be compared: ${messageOf(error)}` }]
    }
  })
  return (await Promise.all(found)).flat()
}

/** The spares that are on standby. A key rotation updates its spares itself. Pure. */
export const standingBy = ({ nodes, facts }: Observed): HostNode[] =>
  nodes.filter(
    ({ name, isInPool, member, hasSpareManifests }) =>
      isInPool && !member && hasSpareManifests && !unfinishedRotation([facts.get(name)]),
  )
