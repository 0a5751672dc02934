import { type Architecture, architecture } from '../../../assets/architecture.ts'
import type { Host } from '../../../base/exec/host.ts'
import type { Software } from '../../../clouds/software.ts'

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
