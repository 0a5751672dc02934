import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { bridgeFilter, bridgeFilterModule, podNetworkSettings } from '../../kube/network/cni.ts'
import { command } from '../command.ts'

/** Gives the kernel what the built-in pod network needs. A host that was set up from packages may lack it at each boot. */
export async function prepareKernelForPods(): Promise<void> {
  if (!existsSync(bridgeFilter)) await command('modprobe', [bridgeFilterModule])
  for (const path of podNetworkSettings)
    if ((await readFile(path, 'utf8')) !== '1\n') await writeFile(path, '1\n')
}
