import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { localHost } from '../../../base/exec/local.ts'
import { hostHasSystemd } from '../../../base/exec/process.ts'
import { delegateControllers } from '../machine/cgroup-delegation.ts'

/** Three machines with systemd, containerd and kubelet need more than the usual 128 instances. */
const inotifyLimits = {
  'fs/inotify/max_user_instances': 8_192,
  'fs/inotify/max_user_watches': 524_288,
} as const

/** Machines cannot load modules themselves. */
const modules = ['overlay', 'loop', 'vxlan', 'nf_conntrack', 'br_netfilter'] as const

/**
 * Loads kernel modules that machines need, and raises limits that are too low. Missing modules and unchangeable
 * settings are ignored here, because the preflight checks report them. Without systemd, it also makes the control
 * groups usable for machines.
 */
export async function prepareKernel(): Promise<void> {
  if (!hostHasSystemd()) await delegateControllers('/sys/fs/cgroup')
  const bridgeSettings = ['iptables', 'ip6tables', 'arptables'].map(
    (what) => `/proc/sys/net/bridge/bridge-nf-call-${what}`,
  )
  const bridgeFilterWasThere = bridgeSettings.some((path) => existsSync(path))
  for (const name of modules)
    await localHost()
      .run(['modprobe', '-q', name])
      .catch(() => {})
  if (!bridgeFilterWasThere) {
    // Machines' namespaces need the module. The host's other bridges keep their behaviour.
    for (const path of bridgeSettings) await writeFile(path, '0\n').catch(() => {})
  }
  for (const [name, wanted] of Object.entries(inotifyLimits)) {
    const path = `/proc/sys/${name}`
    const current = Number(await readFile(path, 'utf8').catch(() => 'NaN'))
    if (current < wanted) await writeFile(path, `${wanted}\n`).catch(() => {})
  }
}
