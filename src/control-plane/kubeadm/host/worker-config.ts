import { sha256Of } from '../../../base/digest.ts'
import type { Observations } from '../../../kube/api/node-report.ts'
import { hostIn } from '../../../kube/kubeadm/static-pod.ts'
import { addressesOf, type HostFacts } from './facts.ts'

/** The facts that identically configured workers share. A new fact is included unless it is removed here. Pure. */
export function sharedFacts(own: HostFacts, node = '', address = ''): HostFacts {
  const server = hostIn(own.servers['kubelet.conf'])
  return {
    ...own,
    ...{ nodeName: node, hostname: node, networks: [], interfaces: [], routes: [], ports: [] },
    settings: own.settings && { ...own.settings, node, address },
    hostsFile: own.hostsFile
      .split('\n')
      .filter((line) => line.toLowerCase().includes(server))
      .join('\n'),
    // `kubeadm upgrade` leaves backups with unique names in tmp.
    files: own.files.filter((file) => !file.startsWith('tmp/')).sort(),
    manifests: own.manifests.toSorted(),
    serverAddresses: own.serverAddresses.toSorted(),
  }
}

/** Undefined unless the host is a worker whose agent is healthy, and that serves the API to no other host. Pure. */
export function workerConfig(own: HostFacts): Observations['config'] {
  const { settings, waiting } = own
  if (settings?.role !== 'node' || settings.node !== own.nodeName || !waiting) return undefined
  const shared = sharedFacts(own)
  const holdsEndpoint = addressesOf(own).some(
    (address) => !address.startsWith('127.') && shared.hostsFile.split(/\s+/).includes(address),
  )
  if (holdsEndpoint || own.gateway !== undefined || own.isGuarded || own.isConfiguring) return undefined
  if ([waiting, own.stopped, own.pods, own.vipDaemons].some((some) => Object.keys(some).length > 0))
    return undefined
  return { address: settings.address, sha256: sha256Of(JSON.stringify(shared)) }
}
