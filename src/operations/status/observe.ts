import { HoldfastError } from '../../common/errors.ts'
import { within } from '../../common/time-limit.ts'
import type { DrillContext } from '../../drills/drill.ts'
import type { Observation } from '../../drills/observation.ts'
import { openDrillSite } from '../drills/site.ts'
import type { Operation } from '../operation.ts'

export interface Observed {
  site: DrillContext
  observation: Observation
}

/** Certificates expire and are rotated, and a cluster may be created again. */
const renewMs = { well: 10 * 60_000, silent: 15_000 }
const openLimitMs = 30_000

/**
 * Observes a cluster from outside, for as long as the process runs. It goes on with the keys that it has while the state
 * store is down. The function returns null for a cluster that is only declared.
 */
export function lastingObserver(operation: Operation, cluster: string): () => Promise<Observed | null> {
  let site: DrillContext | undefined
  let openedMs = 0
  let isSilent = false
  async function open(): Promise<void> {
    openedMs = Date.now()
    try {
      site = await within(openLimitMs, openDrillSite(operation, cluster))
    } catch (error) {
      if (!(error instanceof HoldfastError) || error.code !== 'cluster-not-made') throw error
      site = undefined
    }
  }
  return async () => {
    if (!site) await open()
    else if (Date.now() - openedMs > renewMs[isSilent ? 'silent' : 'well']) void open().catch(() => {})
    const used = site
    if (!used) return null
    const observation = await used.observer.observe()
    isSilent = !observation.etcd.main || !observation.leases
    return { site: used, observation }
  }
}
