import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { bundleAgent } from '../src/assets/agent-bundle.ts'
import { resolveAssets } from '../src/assets/resolve.ts'
import { silent } from '../src/base/events.ts'
import type { Host } from '../src/base/exec/host.ts'
import { nspawnHost } from '../src/base/exec/nspawn.ts'
import { type Home, resolveHome } from '../src/base/system/home.ts'
import { initPid, killMachine, removeMachine, startMachine } from '../src/clouds/local/machine/machine.ts'
import { deleteNetwork, ensureNetwork } from '../src/clouds/local/network/network.ts'
import { localPaths, removeClusterFolder, writeRecord } from '../src/clouds/local/records/records.ts'
import type { LocalCluster, LocalMachine } from '../src/clouds/local/types.ts'

export interface KubeadmMachine extends LocalMachine {
  host: Host
}

export interface BareMachines {
  masters: readonly [KubeadmMachine, KubeadmMachine, KubeadmMachine]
  worker: KubeadmMachine
  kill(machine: KubeadmMachine): Promise<unknown>
  /** A fifth machine, for a new master. */
  bootSpare(): Promise<KubeadmMachine>
}

const name = 'kubeadm'
const bootTimeoutMs = 30_000
const plan = [
  { id: 'kubeadm-1', role: 'master' },
  { id: 'kubeadm-2', role: 'master' },
  { id: 'kubeadm-3', role: 'master' },
  { id: 'kubeadm-4', role: 'node' },
  { id: 'kubeadm-5', role: 'master' },
] as const

/**
 * Four bare machines for kubeadm, from the local cloud's root and images, but without its process or an agent. They
 * are always removed afterwards.
 */
export async function withBareMachines<T>(
  folder: string,
  kubernetesVersion: string,
  action: (machines: BareMachines) => Promise<T>,
): Promise<T> {
  const dir = join(folder, 'kubeadm')
  const home = resolveHome({ ...process.env, HOLDFAST_HOME: dir })
  const cluster: LocalCluster = { name, index: 0, groups: {} }
  await clear(home, cluster)
  try {
    const network = await ensureNetwork(home, cluster, { egress: 'none' })
    await writeRecord(localPaths(home).clusterRecord(name), { ...cluster, network })
    const entry = fileURLToPath(new URL('../src/clouds/local/agent-main.ts', import.meta.url))
    const [assets, bundle] = await Promise.all([
      resolveAssets({ kubernetesVersion, cache: home.cache, report: silent }),
      bundleAgent(entry, home.cache),
    ])
    const all = { ...assets, agentBundle: bundle.path, agentSha256: bundle.sha256 }
    const prefix = network.cidr.split('.').slice(0, 3).join('.')
    const boot = async (index: 0 | 1 | 2 | 3 | 4): Promise<KubeadmMachine> => {
      const machine = machineOf(home, plan[index], `${prefix}.${10 + index}`)
      const { host: _, ...record } = machine
      machine.process = await startMachine(home, record, { bare: true }, all)
      await untilBare(machine)
      return machine
    }
    return await action({
      masters: [await boot(0), await boot(1), await boot(2)],
      worker: await boot(3),
      kill: ({ host: _, ...record }) => killMachine(home, record),
      bootSpare: () => boot(4),
    })
  } finally {
    await clear(home, cluster)
    await rm(dir, { recursive: true, force: true })
  }
}

function machineOf(home: Home, planned: (typeof plan)[number], address: string): KubeadmMachine {
  const machine: LocalMachine = {
    ...planned,
    group: 'bench',
    zone: 'a',
    address,
    state: 'running',
    bootedAt: new Date().toISOString(),
    cluster: name,
    device: `${home.prefix}-k${planned.id.slice(-1)}`,
  }
  const host = nspawnHost(planned.id, () => initPid(whole))
  const whole: KubeadmMachine = Object.assign(machine, { host })
  return whole
}

/** Booted, containerd answers, and no agent runs. */
async function untilBare({ host }: KubeadmMachine): Promise<void> {
  const deadline = Date.now() + bootTimeoutMs
  for (;;) {
    try {
      await host.run(['systemctl', 'disable', '--now', 'holdfast-agent'])
      await host.run(['ctr', '--timeout', '2s', 'version'])
      return
    } catch (error) {
      if (Date.now() > deadline) throw error
      await new Promise((resolve) => setTimeout(resolve, 100))
    }
  }
}

/** Also removes what a killed run left behind. */
async function clear(home: Home, cluster: LocalCluster): Promise<void> {
  await mkdir(localPaths(home).cluster(name), { recursive: true })
  for (const planned of plan) {
    const { host: _, ...machine } = machineOf(home, planned, '0.0.0.0')
    await killMachine(home, machine)
    await removeMachine(home, machine)
  }
  await deleteNetwork(home, cluster)
  await removeClusterFolder(home, name)
}
