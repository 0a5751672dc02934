import { existsSync } from 'node:fs'
import type { Gate, Remedy } from '../../../../agent/actions/gate.ts'
import { recordEvent } from '../../../../agent/events/record.ts'
import { removeStaticPod } from '../../../../kube/cri.ts'
import { isVoter } from './etcd.ts'
import { runtimeSocket } from './images.ts'
import { manifestPath, processOf } from './static-pods.ts'

/*
 * Without etcd, an apiserver exits 20 s after each start, and kubelet waits longer each time, up to five minutes. It
 * counts that wait from the exited container (`doBackOff` in pkg/kubelet/kuberuntime), so without one it does not wait.
 */

/** An apiserver that started just before etcd returned may still give up. */
const afterOutageMs = 60_000

interface Apiserver {
  /** Its manifest is in place, but it has no process. */
  isWaiting(): boolean
  hasEtcd(): Promise<boolean>
  removeExited(): Promise<void>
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
      await removeStaticPod(await runtimeSocket(), 'kube-apiserver')
      recordEvent('ApiserverRestarted', 'restarted the apiserver: its etcd member serves again')
    },
  }
}

/** Starts the apiserver at once when its etcd member is back, once per outage. */
export function backoffKeeper(
  gate: Gate,
  apiserver = ownApiserver(),
  now = (): number => performance.now(),
): () => Promise<void> {
  let outageMs = Number.NEGATIVE_INFINITY

  async function findRemedy(): Promise<Remedy | undefined> {
    if (!apiserver.isWaiting()) return undefined
    if (!(await apiserver.hasEtcd())) {
      outageMs = now()
      return undefined
    }
    if (now() - outageMs > afterOutageMs) return undefined
    return {
      reason: 'its etcd member serves again',
      prepare: async () => apiserver.isWaiting(),
      act() {
        outageMs = Number.NEGATIVE_INFINITY
        return apiserver.removeExited()
      },
    }
  }

  return async () => gate.attempt('end-backoff', await findRemedy())
}
