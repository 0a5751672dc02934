import { type Architecture, architecture } from '../../../assets/architecture.ts'
import type { PortableAssets } from '../../../assets/machine-assets.ts'
import type { Host } from '../../../base/exec/host.ts'

/** Files on this computer that are copied to machines. `Target` tells which processor they are for. */
export interface Software<Target> {
  /** A tar with HAProxy and its libraries. */
  haproxy(target: Target): Promise<string>
  /** The same with keepalived and nginx. */
  gateway(target: Target): Promise<string>
  /** An archive with Kubernetes for a bare machine. */
  programs(target: Target, kubernetesVersion: string): Promise<{ path: string; sha256: string }>
  /** For the agent. The file is only fetched if a machine lacks it. */
  node(target: Target): Promise<{ sha256: string; path(): Promise<string> }>
  /** The one of etcd 3.6. */
  etcdutl(target: Target): Promise<string>
  /** Folders with the programs and images of a version of Kubernetes. */
  assets(target: Target, kubernetesVersion: string): Promise<PortableAssets>
}

/** @throws HoldfastError `architecture-unsupported`. */
async function architectureOf(host: Host): Promise<Architecture> {
  return architecture((await host.run(['uname', '-m'])).stdout.trim())
}

/** Asks each host for its processor, which may differ from this computer's and from the other hosts'. */
export const softwareOfHosts = (software: Software<Architecture>): Software<Host> => ({
  haproxy: async (host) => software.haproxy(await architectureOf(host)),
  gateway: async (host) => software.gateway(await architectureOf(host)),
  node: async (host) => software.node(await architectureOf(host)),
  etcdutl: async (host) => software.etcdutl(await architectureOf(host)),
  programs: async (host, version) => software.programs(await architectureOf(host), version),
  assets: async (host, version) => software.assets(await architectureOf(host), version),
})
