import { existsSync } from 'node:fs'
import type { Gate } from '../../../../agent/actions/gate.ts'
import { recordEvent } from '../../../../agent/events/record.ts'
import { keptTable } from '../../../../agent/node/drift.ts'
import { apiPortIn, hostIn, type Manifests, ownApiserverUrl } from '../../../../kube/kubeadm/static-pod.ts'
import { memberFile, strayReason, strayTable } from '../../host/paths.ts'
import { keptManifests, manifestPath, processOf } from '../master/static-pods.ts'

const open = `table ${strayTable}\ndelete table ${strayTable}\n`

/**
 * Resets every connection to the apiserver, including health checks, so that any load balancer drops it. Only 127.0.0.1
 * stays open, for the apiserver itself and for an administrator. Pure.
 * @param hasSocketMatch exempts the connections that `tproxy` hands to this host's load balancer, which keep their port
 */
function renderClosed(manifests: Manifests, hasSocketMatch: boolean): string {
  const [bound, port] = [hostIn(ownApiserverUrl(manifests)), `tcp dport ${apiPortIn(manifests)}`]
  const rules = [
    'type filter hook input priority -1;',
    'ip daddr 127.0.0.1 accept',
    'ip6 daddr ::1 accept',
    ...(hasSocketMatch ? [`${port} socket transparent 1 accept`] : []),
    // An administrator's load balancer may have the same port on another address.
    `${bound === '127.0.0.1' ? '' : `ip daddr ${bound} `}${port} reject with tcp reset`,
  ]
  return `${open}table ${strayTable} {\n  chain input {\n${rules.map((rule) => `    ${rule}\n`).join('')}  }\n}\n`
}

/**
 * Keeps clients from an apiserver whose etcd is not a voter. A kubelet that listed its pods there would stop them all.
 * The apiserver keeps running, because an administrator may need it.
 * @returns one round, which throws while the port is closed
 */
export function apiPortKeeper(gate: Gate, isStray: () => Promise<boolean>): () => Promise<void> {
  const keep = keptTable(strayTable)
  /** Undefined at first, because an earlier agent may have closed it. */
  let isClosed: boolean | undefined
  let hasSocketMatch = true
  const hasApiserver = (): boolean =>
    existsSync(manifestPath('kube-apiserver')) ||
    (isClosed !== false && processOf('kube-apiserver') !== undefined)
  return async () => {
    const reason = hasApiserver() && (await isStray()) ? strayReason : undefined
    if (!(await gate.permits('close-api-port', reason))) {
      // A host without nft has nothing to open.
      if (isClosed !== false)
        await keep(open, false).catch((error: unknown) => isClosed && Promise.reject(error))
      isClosed = false
      return
    }
    await keep(renderClosed(keptManifests(), hasSocketMatch)).catch(async () => {
      await keep(renderClosed(keptManifests(), false))
      hasSocketMatch = false
    })
    const text = `closed its API port, because ${reason}`
    if (!isClosed) recordEvent('ApiPortClosed', text)
    isClosed = true
    throw new Error(`${text}. If that etcd is the one to keep, stop the others and remove ${memberFile}`)
  }
}
