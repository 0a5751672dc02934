import { isIPv6 } from 'node:net'
import { error, type Problem } from '../../../base/errors.ts'
import { type HostNode, masterManifests } from '../../../core/plan/host-node.ts'
import {
  flagIn,
  flagsOf,
  isAddressFlag,
  type Manifests,
  mainContainer,
  parsePod,
  translateManifest,
  walDirIn,
} from '../../../kube/kubeadm/static-pod.ts'
import { noProxyIn, usesProxy } from '../../../kube/network/no-proxy.ts'
import { sharesNetwork } from '../../../spec/cidr.ts'
import { addressesOf, type HostFacts } from '../host/facts.ts'

/** A new master gets an existing master's manifests, with its own name and addresses. Pure. */

export type MasterHost = Pick<HostNode, 'name' | 'address'> & Pick<HostFacts, 'networks'>

export type ModelMaster = MasterHost & { pods: Manifests }

/** Maps each of the source master's addresses to the new master's address in the same subnet. */
export function addressMap(model: MasterHost, next: MasterHost): Map<string, string> {
  const pairs = addressesOf(model).flatMap((address): [string, string][] => {
    const [own] = addressesOf({
      networks: next.networks.filter((network) => sharesNetwork(address, network)),
    })
    return own && !address.startsWith('127.') ? [[address, own]] : []
  })
  return new Map([...pairs, [model.name, next.address], [model.address, next.address]])
}

/** @param initialCluster the members at first start, as `a=https://10.0.0.1:2380,…`. Omit it to bootstrap etcd. */
export function manifestsFor(
  model: ModelMaster,
  next: MasterHost,
  initialCluster?: string,
): Required<Manifests> {
  const addresses = addressMap(model, next)
  const etcdFlags = {
    name: next.name,
    'initial-advertise-peer-urls': peerUrl(next),
    'initial-cluster': initialCluster ?? `${next.name}=${peerUrl(next)}`,
    'initial-cluster-state': initialCluster ? 'existing' : 'new',
    'force-new-cluster': undefined,
  }
  const entries = masterManifests.map((component) => [
    component,
    translateManifest(model.pods[component] ?? '', component, {
      addresses,
      flags: component === 'etcd' ? etcdFlags : {},
    }),
  ])
  return Object.fromEntries(entries) as Required<Manifests>
}

export const peerUrl = ({ address }: Pick<HostNode, 'address'>): string => `https://${address}:2380`

/** Why this master cannot be the template for new ones. */
export function modelProblems(model: ModelMaster, joining: readonly MasterHost[]): Problem[] {
  const problem = (message: string, remedy: string): Problem => error(`nodes.${model.name}`, message, remedy)
  const unreadable = masterManifests.filter(
    (component) =>
      !flagIn(
        model.pods,
        component,
        component === 'etcd' ? 'data-dir' : component === 'kube-apiserver' ? 'etcd-servers' : 'kubeconfig',
      ),
  )
  if (unreadable.length > 0)
    return [
      problem(
        `${model.name} has no ${unreadable.join(', ')} manifest with kubeadm's file name and flags`,
        'Keep each in /etc/kubernetes/manifests/NAME.yaml, with one flag per entry of `command`.',
      ),
    ]
  if (walDirIn(model.pods))
    return [
      problem(
        `etcd on ${model.name} uses a separate WAL directory, which failover does not support`,
        'Remove `--wal-dir`, and move the WAL to member/wal in the data directory.',
      ),
    ]
  // kubeadm points these two at their master's own address.
  const proxied = joining.filter(({ address }) =>
    (['kube-controller-manager', 'kube-scheduler'] as const).some((component) =>
      usesProxy(
        noProxyIn(mainContainer(parsePod(model.pods[component] ?? ''), component).env ?? []),
        address,
      ),
    ),
  )
  if (proxied.length > 0)
    return [
      problem(
        `a new master's controller-manager or scheduler would use its proxy to reach ${proxied.map(({ address }) => address).join(', ')}`,
        `Add the masters' network to NO_PROXY in their manifests on ${model.name}.`,
      ),
    ]
  const own = addressesOf(model).filter((address) => !/^(127\.|::1$)/.test(address))
  return joining.flatMap((next) => {
    const translated = manifestsFor(model, next)
    const foreign = own.filter((address) => !addressesOf(next).includes(address))
    return masterManifests.flatMap((component) =>
      flagsOf(mainContainer(parsePod(translated[component]), component))
        .filter(isAddressFlag)
        .flatMap(({ name, value }) => {
          const address = foreign.find((one) =>
            isIPv6(one) ? value.includes(one) : value.split(/[^\d.]+/).includes(one),
          )
          if (!address) return []
          return problem(
            `${component} on ${model.name} has ${address} in --${name}, and ${next.name} has no IPv4 address in that network`,
            'Remove the address from the manifest, or listen on 0.0.0.0.',
          )
        }),
    )
  })
}

export function masterHost(
  { facts }: { facts: ReadonlyMap<string, HostFacts> },
  { name, address }: HostNode,
): ModelMaster {
  const { networks = [], pods = {} } = facts.get(name) ?? {}
  return { name, address, networks, pods }
}
