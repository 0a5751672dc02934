import { existsSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../base/errors.ts'
import {
  bridgeFilter,
  bridgeFilterModule,
  cniConfigFile,
  podNetworkSettings,
} from '../../kube/network/cni.ts'
import { closedTable, policyTable } from '../../kube/network/policies/table.ts'
import { isPlugin } from '../../spec/networking.ts'
import { command } from '../command.ts'
import type { AgentContext } from '../context.ts'

const retryMs = 5_000
let hasFailed = false

/** False while pods would get a network without policy rules. */
export const mayConnectPods = (): boolean => !hasFailed

/**
 * No network policy is enforced right after a boot. So this loads a default-deny table, which the workloads process
 * opens as far as the policies allow. An agent restart leaves an existing table alone. Call this before kubelet starts.
 *
 * If the table cannot be loaded, this removes the CNI file instead and retries. kubelet then still runs the control
 * plane, which needs no pod network.
 * @action keep-network
 */
export async function closePodNetwork({
  cluster,
  reportWaiting,
}: Pick<AgentContext, 'cluster' | 'reportWaiting'>): Promise<void> {
  if (isPlugin(cluster.spec.networking.kind)) return
  const part = 'closing the pod network'
  try {
    await command('nft', ['-f', '-'], { input: closedTable, timeoutMs: retryMs }).catch((error: unknown) =>
      command('nft', ['--terse', `list table ${policyTable}`], { timeoutMs: retryMs }).catch(() => {
        throw error
      }),
    )
    // If kernel support is missing, the workloads process reports it as soon as a policy exists.
    await prepareKernelForPods().catch(() => {})
    hasFailed = false
    reportWaiting(part, undefined)
  } catch (error) {
    hasFailed = true
    reportWaiting(part, messageOf(error))
    await rm(cniConfigFile, { force: true }).catch(() => {})
    void sleep(retryMs).then(() => closePodNetwork({ cluster, reportWaiting }))
  }
}

/** Sets up the kernel module and sysctls for the built-in pod network. Package-based hosts may lose them on reboot. */
async function prepareKernelForPods(): Promise<void> {
  if (!existsSync(bridgeFilter)) await command('modprobe', [bridgeFilterModule])
  for (const path of podNetworkSettings)
    if ((await readFile(path, 'utf8')) !== '1\n') await writeFile(path, '1\n')
}
