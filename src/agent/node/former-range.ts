import { existsSync } from 'node:fs'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { addressFolder, podBridge } from '../../kube/network/cni.ts'
import { parseIpv4, tryRange } from '../../spec/cidr.ts'
import { command } from '../command.ts'
import { readIfThere } from '../files.ts'

/** Names that are no addresses, such as the plugin's lock, are not outside. Pure. */
export function isOutside(address: string, podCidr: string): boolean {
  const [number, range] = [parseIpv4(address), tryRange(podCidr)]
  return number !== undefined && range !== undefined && (number < range.first || number > range.last)
}

/**
 * A Node that registers again usually gets another pod range. The bridge plugin starts no pod while the bridge has an
 * address of the former one, and no other node reaches the pods that still run there. So this removes the address and
 * ends their sandboxes; kubelet then starts those pods again. It goes by what exists, so it can be interrupted.
 */
export async function leaveFormerRange(podCidr: string): Promise<void> {
  if (!existsSync(`/sys/class/net/${podBridge}`)) return
  const [bridge] = JSON.parse(await command('ip', ['-json', '-4', 'address', 'show', 'dev', podBridge])) as {
    addr_info?: { local: string; prefixlen: number }[]
  }[]
  for (const { local, prefixlen } of bridge?.addr_info ?? []) {
    if (isOutside(local, podCidr))
      await command('ip', ['address', 'del', `${local}/${prefixlen}`, 'dev', podBridge])
  }
  const reserved = existsSync(addressFolder) ? await readdir(addressFolder) : []
  const former = reserved.filter((address) => isOutside(address, podCidr))
  if (former.length === 0) return
  const ctr = (...args: string[]): Promise<string> =>
    command('ctr', ['--namespace', 'k8s.io', 'tasks', ...args])
  const running = (await ctr('list', '--quiet')).split('\n')
  for (const file of former.map((address) => join(addressFolder, address))) {
    const [sandbox] = ((await readIfThere(file)) ?? '').split(/\s/)
    if (sandbox && running.includes(sandbox)) await ctr('kill', '--signal', 'SIGKILL', sandbox)
    await rm(file, { force: true })
  }
}
