import { watch } from 'node:fs'
import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../base/errors.ts'
import { parseJson } from '../../base/format.ts'
import { addressFolder, type CniResult, cniResultFile } from '../../kube/network/cni.ts'
import type { BridgePort } from '../../kube/network/policies/sources.ts'
import { parseIpv4 } from '../../spec/cidr.ts'
import { readIfThere } from '../files.ts'

/** A pod's network on this node. */
export interface Sandbox extends BridgePort {
  /** `namespace/name` */
  pod: string
  uid: string
}

interface WatchOptions {
  onChange: () => void
  reportWaiting: (reason: string | undefined) => void
  signal: AbortSignal
}

/** The result usually follows the address within a moment. An address that leaked never gets one. */
const fastPoll = { everyMs: 10, forMs: 5_000 }
const slowPollMs = 1_000

/**
 * Learns this node's pods from the CNI plugins, before their containers start. Kubernetes shows an address only
 * afterwards, and after a reboot it shows old ones that other pods may have by now.
 * @returns the sandboxes; undefined until those that exist have been read.
 */
export function watchSandboxes({
  onChange,
  reportWaiting,
  signal,
}: WatchOptions): () => Sandbox[] | undefined {
  const known = new Map<string, Sandbox>()
  /** The latest attempt to read each address. An earlier one that is still waiting gives up. */
  const attempts = new Map<string, object>()
  let isRead = false

  async function learn(address: string, attempt: object = {}, sinceMs = performance.now()): Promise<void> {
    if (parseIpv4(address) === undefined) return
    attempts.set(address, attempt)
    const reservation = await readIfThere(join(addressFolder, address))
    const [id, device] = reservation?.split(/\s+/) ?? []
    const sandbox =
      id && device ? sandboxOf(address, await readIfThere(cniResultFile(id, device))) : undefined
    if (attempts.get(address) !== attempt) return
    if (sandbox) known.set(address, sandbox)
    if (sandbox || known.delete(address)) onChange()
    if (sandbox || reservation === undefined) return
    setTimeout(
      () => {
        if (attempts.get(address) === attempt && !signal.aborted)
          learn(address, attempt, sinceMs).catch(report)
      },
      performance.now() - sinceMs < fastPoll.forMs ? fastPoll.everyMs : slowPollMs,
    )
  }

  async function learnAll(): Promise<void> {
    await mkdir(addressFolder, { recursive: true })
    watch(addressFolder, { signal }, (_, file) => file && void learn(file).catch(report))
    await Promise.all((await readdir(addressFolder)).map((address) => learn(address)))
    isRead = true
    reportWaiting(undefined)
    onChange()
  }

  const report = (error: unknown): void => reportWaiting(messageOf(error))
  void (async () => {
    while (!isRead && !signal.aborted)
      await learnAll().catch((error: unknown) => sleep(slowPollMs, report(error)))
  })()
  return () => (isRead ? [...known.values()] : undefined)
}

/** undefined while the file is missing or half written. */
function sandboxOf(address: string, text: string | undefined): Sandbox | undefined {
  const { cniArgs = [], result } = (parseJson(text ?? '') ?? {}) as CniResult
  const { K8S_POD_NAMESPACE: namespace, K8S_POD_NAME: name, K8S_POD_UID: uid } = Object.fromEntries(cniArgs)
  const [, outer, inner] = result?.interfaces ?? []
  if (!uid || !outer || !inner?.mac) return undefined
  return { address, pod: `${namespace}/${name}`, uid, device: outer.name, mac: inner.mac }
}
