import { watch } from 'node:fs'
import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../common/errors.ts'
import { addressFolder } from '../../network/cni.ts'
import { parseIpv4 } from '../../spec/cidr.ts'
import { readIfThere } from '../files.ts'

/** containerd describes a pod here once its network is ready, and then starts its containers. */
const bundles = '/run/containerd/io.containerd.runtime.v2.task/k8s.io'
const lookEveryMs = 10
const longestMs = 5_000

interface WatchOptions {
  onChange: () => void
  say: (reason: string | undefined) => void
  signal: AbortSignal
}

/**
 * Learns the addresses of this node's pods from the CNI plugin and containerd, before their containers start.
 * Kubernetes shows them only afterwards.
 * @returns the pods' UIDs by address.
 */
export function watchSandboxes({ onChange, say, signal }: WatchOptions): ReadonlyMap<string, string> {
  const pods = new Map<string, string>()
  const learn = async (address: string): Promise<void> => {
    if (parseIpv4(address) === undefined) return
    const until = performance.now() + longestMs
    while (performance.now() < until) {
      const reservation = await readIfThere(join(addressFolder, address))
      if (reservation === undefined) {
        pods.delete(address)
        return
      }
      const [sandbox = ''] = reservation.split(/\s/)
      const bundle = (sandbox && (await readIfThere(join(bundles, sandbox, 'config.json')))) ?? ''
      const uid = /"io\.kubernetes\.cri\.sandbox-uid":"([^"]+)"/.exec(bundle)?.[1]
      if (uid) {
        pods.set(address, uid)
        return onChange()
      }
      await sleep(lookEveryMs)
    }
  }
  const learnAll = async (): Promise<void> => {
    await mkdir(addressFolder, { recursive: true })
    watch(addressFolder, { signal }, (_, file) => file && void learn(file).catch(report))
    await Promise.all((await readdir(addressFolder)).map(learn))
  }
  const report = (error: unknown) => say(messageOf(error))
  void learnAll().catch(report)
  return pods
}
