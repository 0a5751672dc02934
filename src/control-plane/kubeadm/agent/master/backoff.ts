import { existsSync } from 'node:fs'
import type { Gate, Remedy } from '../../../../agent/actions/gate.ts'
import { recordEvent } from '../../../../agent/events/record.ts'
import { removeExited } from '../../../../kube/cri.ts'
import { isVoter } from './etcd.ts'
import { runtimeSocket } from './images.ts'
import { manifestPath, processOf } from './static-pods.ts'

/*
 * Without etcd, an apiserver exits 20 s after each start, and kubelet waits longer each time, up to five minutes. It
 * counts that wait from the exited container (`doBackOff` in pkg/kubelet/kuberuntime), so without one it does not wait.
 */

/** An apiserver that started just before etcd returned may still give up. */
const afterOutageMs = 60_000
/** An apiserver outlasts a shorter outage. */
const checkEveryMs = 10_000
const reason = 'its etcd member serves again'

interface Apiserver {
  /** Its manifest is in place, but it has no process. */
  isWaiting(): boolean
  hasEtcd(): Promise<boolean>
  /** False if kubelet is already starting it. */
  removeExited(): Promise<boolean>
}

function ownApiserver(): Apiserver {
  let pid: number | undefined
  return {
    isWaiting() {
      // Searching all processes costs too much for every round.
      if (pid === undefined || !existsSync(`/proc/${pid}`)) pid = processOf('kube-apiserver')
      return pid === undefined && existsSync(manifestPath('kube-apiserver'))
    },
    hasEtcd: isVoter,
    async removeExited() {
      const hasRemoved = await removeExited(await runtimeSocket(), 'kube-apiserver')
      if (hasRemoved) recordEvent('ApiserverRestarted', `restarted the apiserver: ${reason}`)
      return hasRemoved
    },
  }
}

/** Starts the apiserver at once when its etcd member is back, once per outage. */
export function backoffKeeper(
  gate: Gate,
  apiserver = ownApiserver(),
  now = (): number => performance.now(),
): () => Promise<void> {
  let [outageMs, checkedMs] = [Number.NEGATIVE_INFINITY, now()]

  async function findRemedy(): Promise<Remedy | undefined> {
    const isWaiting = apiserver.isWaiting()
    if (!isWaiting && now() - checkedMs < checkEveryMs) return undefined
    const hasEtcd = await apiserver.hasEtcd()
    checkedMs = now()
    if (!hasEtcd) outageMs = checkedMs
    if (!isWaiting || !hasEtcd || checkedMs - outageMs > afterOutageMs) return undefined
    return {
      reason,
      async act() {
        if (await apiserver.removeExited()) outageMs = Number.NEGATIVE_INFINITY
      },
    }
  }

  return async () => gate.attempt('end-backoff', await findRemedy())
}
