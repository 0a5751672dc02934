import { randomBytes } from 'node:crypto'
import { componentVersions } from '../src/assets/versions.ts'
import { kubernetes, ports } from '../src/base/constants.ts'
import { ownCgroupVersion } from '../src/base/exec/system-facts.ts'
import { retry } from '../src/base/until.ts'
import { initConfiguration, joinConfiguration, type KubeadmFacts, podNetwork } from './kubeadm-config.ts'
import { type BareMachines, type KubeadmMachine, withBareMachines } from './kubeadm-machines.ts'
import type { Bench } from './measurement.ts'
import { quietDisk } from './quiet-disk.ts'

const phaseTimeoutMs = 240_000
const configuration = '/root/kubeadm.yaml'

export interface KubeadmCluster extends BareMachines {
  /** From the first command until it worked. The machines had booted already. */
  upSeconds: number
  kubectl(...words: string[]): Promise<void>
  join(machine: KubeadmMachine): Promise<void>
  /** Until the apiserver of this master is ready, and its node. */
  untilServing(master: KubeadmMachine): Promise<void>
  /** Until all nodes are Ready and CoreDNS is Available. */
  untilAvailable(): Promise<void>
}

/** What people do by hand: `kubeadm init`, two control-plane joins one after the other, and one worker join. */
export async function withKubeadmCluster<T>(
  bench: Pick<Bench, 'folder' | 'say'>,
  action: (cluster: KubeadmCluster) => Promise<T>,
  version: string = kubernetes.defaultVersion,
): Promise<T> {
  return withBareMachines(bench.folder, version, async (bare) => {
    const [first, ...others] = [...bare.masters, bare.worker] as const
    const facts: KubeadmFacts = {
      kubernetesVersion: version,
      etcdVersion: componentVersions(version).etcd,
      controlPlane: first.address,
      cgroupDriver: ownCgroupVersion() === 2 ? 'systemd' : 'cgroupfs',
      token: `${randomBytes(3).toString('hex')}.${randomBytes(8).toString('hex')}`,
      certificateKey: randomBytes(32).toString('hex'),
    }
    const cluster = { ...bare, ...commandsOn(first, facts) }
    await quietDisk()
    const began = performance.now()
    const passed = (): number => (performance.now() - began) / 1000
    const init = initConfiguration(facts, first.id, first.address)
    await kubeadm(first, init, ['init', '--upload-certs', '--skip-token-print'])
    const times = [passed()]
    for (const machine of others) {
      await cluster.join(machine)
      times.push(passed())
    }
    await cluster.untilAvailable()
    const upSeconds = passed()
    bench.say(
      `kubeadm: init and joins done at ${times.map((time) => time.toFixed(1)).join(', ')} s, all at ${upSeconds.toFixed(1)} s`,
    )
    return action({ ...cluster, upSeconds })
  })
}

function commandsOn(
  first: KubeadmMachine,
  facts: KubeadmFacts,
): Omit<KubeadmCluster, keyof BareMachines | 'upSeconds'> {
  // The first master is the endpoint, so the API is away while its apiserver restarts.
  const kubectl = async (...words: string[]): Promise<void> => {
    const command = ['kubectl', '--kubeconfig=/etc/kubernetes/admin.conf', ...words] as const
    await retry(() => first.host.run(command, { timeoutMs: phaseTimeoutMs }), {
      timeoutMs: phaseTimeoutMs,
      everyMs: 500,
    })
  }
  const waitFor = (condition: string, ...what: string[]): Promise<void> =>
    kubectl('wait', '--timeout=180s', `--for=condition=${condition}`, ...what)
  return {
    kubectl,
    join: (machine) =>
      kubeadm(machine, joinConfiguration(facts, machine.id, machine.address, machine.role), ['join']),
    async untilServing({ id, address }) {
      await kubectl(`--server=https://${address}:${ports.apiserver}`, 'get', '--raw=/readyz')
      await waitFor('Ready', `node/${id}`)
    },
    async untilAvailable() {
      await waitFor('Ready', 'nodes', '--all')
      await waitFor('Available', '--namespace=kube-system', 'deployment/coredns')
    },
  }
}

async function kubeadm({ id, host }: KubeadmMachine, config: string, verb: string[]): Promise<void> {
  const network = podNetwork(`10.244.${id.slice(-1)}.0/24`)
  await host.writeFile('/etc/cni/net.d/10-bench.conflist', network, { mode: 0o644 })
  await host.writeFile(configuration, config)
  await host.run(['env', 'kubeadm', ...verb, '--config', configuration, '--ignore-preflight-errors=all'], {
    timeoutMs: phaseTimeoutMs,
  })
}
