import { sha256Of } from '../../../base/digest.ts'
import type { Host } from '../../../base/exec/host.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import { listFiles } from '../connect/list-files.ts'
import { clusterKeys, listNeeded, needsOf, nodesAuthority } from './needed-files.ts'
import {
  containersOf,
  type Flag,
  flagsOf,
  isAddressFlag,
  type Manifests,
  mountsOf,
  parsePod,
} from './static-pod.ts'

/** Each member of etcd has values of its own for these. */
const isMemberFlag = ({ name }: Flag): boolean =>
  /^(name|initial-cluster(-state)?|force-new-cluster)$/.test(name)

/** What the manifests of all masters have in common. Pure. */
const essenceOf = (manifests: Manifests): unknown[] =>
  masterManifests.flatMap((component) => {
    const pod = parsePod(manifests[component] ?? '')
    return containersOf(pod).map((container) => [
      container.image,
      flagsOf(container)
        .filter((flag) => !isAddressFlag(flag) && !isMemberFlag(flag))
        .map(({ name, value }) => `${name}=${value}`)
        .sort(),
      (container.env ?? []).map(({ name, value }) => `${name}=${value}`).sort(),
      mountsOf(pod, container)
        .map(({ hostPath, mountPath }) => `${hostPath}:${mountPath}`)
        .sort(),
    ])
  })

/** A digest that is equal on hosts that would run the same control plane, with the same keys and files. */
export async function controlPlaneFingerprint(host: Host, manifests: Manifests): Promise<string> {
  const keys = clusterKeys.filter((path) => path !== nodesAuthority).map((path) => ({ path, isWhole: false }))
  const listings = await Promise.all([listNeeded(host, needsOf(manifests)), listFiles(host, keys)])
  const files = listings
    .flatMap((listing) => [...listing])
    .flatMap(([path, { kind, digest }]) => (kind === 'file' ? `${path} ${digest}` : []))
  return sha256Of(JSON.stringify([essenceOf(manifests), files.sort()]))
}
