import { randomBytes } from 'node:crypto'
import {
  initConfiguration,
  joinConfiguration,
  type KubeadmFacts,
  podNetwork,
} from '../../../bench/kubeadm-config.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { succeeds } from '../../../src/base/errors.ts'
import { routesFile } from './plain-host.ts'
import type { TestHost } from './ssh-hosts.ts'
import { eventually } from './wait.ts'

const phaseTimeoutMs = 240_000
const adminConfig = '/etc/kubernetes/admin.conf'

/** How a cluster differs from kubeadm's defaults. */
export interface Shape {
  /** The host of `controlPlaneEndpoint`. Default: there is none. */
  endpoint?: string
  versions?: Pick<KubeadmFacts, 'kubernetesVersion' | 'etcdVersion'>
  /** How many of the first hosts are masters. More than one need an endpoint. */
  masters?: number
  /** Changes each document of a host's configuration. */
  edit?(document: Record<string, unknown>, host: TestHost): void
  /** Default: routes between the hosts. */
  installNetwork?(): Promise<void>
}

/**
 * Makes a cluster as kubeadm's documentation describes it: `kubeadm init` on the first host, `kubeadm join`
 * on the others, then a pod network. Waits until all nodes are ready.
 *
 * @returns the administrator's kubeconfig
 */
export async function kubeadmCluster(
  hosts: readonly TestHost[],
  { endpoint, versions, masters = 1, edit, installNetwork }: Shape = {},
): Promise<string> {
  const [master] = hosts
  if (!master) throw new Error('no host for the master')
  const facts = await factsFor(master, { endpoint, versions })
  const shaped = (host: TestHost, text: string): string =>
    text.replaceAll(/^\{.*/gm, (line) => {
      const document = JSON.parse(line)
      edit?.(document, host)
      return JSON.stringify(document)
    })
  const join = (host: TestHost, role: 'master' | 'node'): Promise<void> =>
    kubeadm(host, ['join'], shaped(host, joinConfiguration(facts, host.name, host.address, role)))
  const init = ['init', ...(masters > 1 ? ['--upload-certs'] : [])]
  await kubeadm(master, init, shaped(master, initConfiguration(facts, master.name, master.address)))
  for (const host of hosts.slice(1, masters)) await join(host, 'master')
  await Promise.all(hosts.slice(masters).map((host) => join(host, 'node')))
  await (installNetwork?.() ?? addPodNetwork(master, hosts))
  const wait = ['wait', '--timeout=180s'] as const
  await kubectl(master, [...wait, '--for=condition=Ready', 'nodes', '--all'])
  const dns = ['--namespace=kube-system', 'deployment/coredns'] as const
  await kubectl(master, [...wait, '--for=condition=Available', ...dns])
  return master.host.readFile(adminConfig)
}

export const factsFor = async (master: TestHost, { endpoint, versions }: Shape): Promise<KubeadmFacts> => ({
  kubernetesVersion: kubernetes.defaultVersion,
  etcdVersion: componentVersions(kubernetes.defaultVersion).etcd,
  ...versions,
  controlPlane: endpoint ?? master.address,
  // Debian's containerd comes with cgroupfs.
  cgroupDriver: (await master.host.readFile('/etc/containerd/config.toml')).includes('SystemdCgroup = true')
    ? 'systemd'
    : 'cgroupfs',
  token: `${randomBytes(3).toString('hex')}.${randomBytes(8).toString('hex')}`,
  certificateKey: randomBytes(32).toString('hex'),
  ...(endpoint ? {} : { withoutEndpoint: true }),
})

/** Only the first command of `kubeadmCluster`. */
export const kubeadmInit = async (master: TestHost): Promise<void> =>
  kubeadm(master, ['init'], initConfiguration(await factsFor(master, {}), master.name, master.address))

export async function kubeadm({ host }: TestHost, verb: string[], configuration: string): Promise<void> {
  await host.writeFile('/root/kubeadm.yaml', configuration)
  // These hosts share the kernel and its settings with this one.
  const command = [
    'kubeadm',
    ...verb,
    '--config',
    '/root/kubeadm.yaml',
    '--ignore-preflight-errors=all',
  ] as const
  await host.run(command, { timeoutMs: phaseTimeoutMs })
}

async function kubectl({ host }: TestHost, words: readonly string[]): Promise<string> {
  const command = ['kubectl', `--kubeconfig=${adminConfig}`, ...words] as const
  return (await host.run(command, { timeoutMs: phaseTimeoutMs })).stdout
}

/** Each node's range, and routes to those of the others. They also exist after a reboot. */
export async function addPodNetwork(master: TestHost, hosts: readonly TestHost[]): Promise<void> {
  const columns = 'custom-columns=:metadata.name,:spec.podCIDR'
  const lines = await eventually('every node has a range', 60_000, async () => {
    const text = (await kubectl(master, ['get', 'nodes', '--no-headers', '-o', columns])).trim()
    const nodes = text.split('\n')
    // A host that has just joined may not have registered its node yet.
    if (text.includes('<none>') || nodes.length < hosts.length) throw new Error(text)
    return nodes
  })
  const ranges = new Map(lines.map((line) => line.split(/\s+/) as [string, string]))
  await Promise.all(
    hosts.map(async ({ name, host }) => {
      const routes = hosts
        .filter((other) => other.name !== name)
        .map((other) => `ip route replace ${ranges.get(other.name)} via ${other.address}\n`)
      await host.writeFile(routesFile, routes.join(''))
      await host.run(['sh', '-e', routesFile])
      // firewalld admits pods by their source address, which masquerading would replace on the way to another node.
      const hasFirewalld = await succeeds(host.run(['systemctl', 'is-active', '--quiet', 'firewalld']))
      const network = podNetwork(ranges.get(name) ?? '', !hasFirewalld)
      await host.writeFile('/etc/cni/net.d/10-pods.conflist', network, { mode: 0o644 })
    }),
  )
}
