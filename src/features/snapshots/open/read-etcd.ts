import { kubernetes } from '../../../base/constants.ts'
import { HoldfastError } from '../../../base/errors.ts'
import type { KeyValues } from '../../../kube/etcd/key-values.ts'
import { compareVersions, minorOf } from '../../../spec/kubernetes-version.ts'

/** Reads what is needed to start the scratch apiserver. Protobuf stores strings verbatim, so nothing is decoded. */

const textAt = async (etcd: KeyValues, key: string): Promise<string> => (await etcd.get(key))?.value ?? ''

const defaultPrefix = '/registry'
const openShiftPrefix = '/kubernetes.io'

/** The apiserver's `--etcd-prefix`. @throws HoldfastError `snapshot-unusable` if it has no Kubernetes data */
export async function prefixIn(etcd: KeyValues, title: string): Promise<string> {
  const known = [defaultPrefix, openShiftPrefix]
  for (const prefix of known) if (await etcd.get(`${prefix}/namespaces/kube-system`)) return prefix
  throw new HoldfastError(
    'snapshot-unusable',
    `${title} has no Kubernetes objects under ${known.join(' or ')}`,
    {
      remedy: "Use a snapshot of the cluster's main etcd. Other values of --etcd-prefix are not supported.",
    },
  )
}

/** Redirects reads of `/registry` to this prefix. */
export const withPrefix = (etcd: KeyValues, prefix: string): KeyValues => ({
  ...etcd,
  get: (key, options) => etcd.get(key.replace(defaultPrefix, prefix), options),
  range: (key, options) => etcd.range(key.replace(defaultPrefix, prefix), options),
})

/** The resources in the snapshot that only OpenShift's own apiservers can decode, such as `routes`. */
export async function openShiftResources(etcd: KeyValues): Promise<string[]> {
  const { items } = await etcd.range('/openshift.io/', { keysOnly: true })
  return [...new Set(items.flatMap(({ key }) => key.split('/')[2] ?? []))]
}

/**
 * @param available oldest first
 * @throws HoldfastError `snapshot-unusable` if it is too new
 */
export async function apiserverVersionFor(
  etcd: KeyValues,
  title: string,
  available: readonly string[],
): Promise<string> {
  const configured = /\bkubernetesVersion: "?v?(1\.\d+)/.exec(
    await textAt(etcd, '/registry/configmaps/kube-system/kubeadm-config'),
  )
  const [node] = (await etcd.range('/registry/minions/', { limit: 1 })).items
  // Field 7 of NodeSystemInfo is the kubelet version.
  const minor = configured?.[1] ?? /:.v(1\.\d+)\.\d+/s.exec(node?.value ?? '')?.[1]
  const version =
    minor === undefined
      ? (available.find((one) => one === kubernetes.defaultVersion) ?? available.at(-1))
      : available.find((one) => compareVersions(minorOf(one), minor) >= 0)
  if (version) return version
  throw new HoldfastError(
    'snapshot-unusable',
    `${title} is from Kubernetes ${minor}, which a ${available.at(-1)} apiserver cannot read`,
    { remedy: 'Load it on Linux without --on, using a Holdfast release that supports that version.' },
  )
}

/** With a different Service CIDR, the apiserver would emit Events for each Service. */
export async function serviceCidrIn(etcd: KeyValues): Promise<string> {
  const stored = await textAt(etcd, '/registry/servicecidrs/kubernetes')
  return /\d+\.\d+\.\d+\.\d+\/\d+/.exec(stored)?.[0] ?? '10.96.0.0/12'
}

/** The encryption keys used for the values under a prefix, as `PROVIDER key NAME`. */
export async function keysNeededFor(etcd: KeyValues, prefix: string): Promise<string[]> {
  const names = (await etcd.range(prefix)).items.flatMap(({ value }) => {
    const [, provider, name] = /^k8s:enc:(\w+):v\d:([^:]+):/.exec(value) ?? []
    return name === undefined ? [] : [`${provider} key ${name}`]
  })
  return [...new Set(names)]
}
