import { randomUUID } from 'node:crypto'
import { structFormat } from '../../base/format.ts'
import { optional, string } from '../../base/shape.ts'
import { type StateStore, StoreConflictError } from './store.ts'

const lockFormat = structFormat({ holder: string, nonce: optional(string) })

interface LockOptions {
  /** Who wants the lock. Others see this and pass it to `stateOf`. */
  holder: string
  /** A lock that is not renewed for this long may be taken. Everyone who wants this lock uses the same term. */
  termMs: number
  /** What is known about a holder. A dead one loses the lock immediately; a live one never does. */
  stateOf?: (holder: string) => Promise<'alive' | 'dead' | 'unknown'>
  /** A monotonic clock. */
  nowMs?: () => number
}

export interface HeldLock {
  /**
   * Keeps the lock for another term. Returns false if someone else has it now. Call this right before each change.
   */
  renew(): Promise<boolean>
  /** Releases the lock, unless someone else has it now. */
  release(): Promise<void>
}

export type LockOutcome = { acquired: true; lock: HeldLock } | { acquired: false; heldBy: string }

/**
 * A lock in the store with at most one holder, by compare-and-swap. It contains no times, because the clocks of two
 * machines may differ by years. Whoever wants the lock watches its revision, and takes it if that has not changed for
 * a full term of its own clock, as in Kubernetes' leader election. So keep using the same `StoreLock`, because a new
 * one starts watching from the beginning.
 */
export interface StoreLock {
  /** @throws StoreUnavailableError if it is unknown whether the lock was taken. */
  acquire(): Promise<LockOutcome>
}

/** What a lock needs of a store. */
export type LockStore = Pick<StateStore, 'get' | 'put' | 'delete'>

export function openLock(store: LockStore, key: string, options: LockOptions): StoreLock {
  const { holder, termMs, stateOf = async () => 'unknown', nowMs = () => performance.now() } = options
  let watched = { revision: 0, sinceMs: 0 }

  async function mayTake(revision: number, heldBy: string): Promise<boolean> {
    if (revision !== watched.revision) watched = { revision, sinceMs: nowMs() }
    const state = await stateOf(heldBy)
    return state === 'dead' || (state === 'unknown' && nowMs() - watched.sinceMs >= termMs)
  }

  async function acquire(): Promise<LockOutcome> {
    const found = await store.get(key)
    if (found) {
      const heldBy = holderIn(found.value, key)
      if (!(await mayTake(found.revision, heldBy))) return { acquired: false, heldBy }
    }
    const record = lockFormat.write({ holder, nonce: randomUUID() })
    try {
      await store.put(key, record, found ? { ifRevision: found.revision } : { ifAbsent: true })
    } catch (error) {
      // After a timeout, the current record shows who won.
      const winner = await store.get(key)
      if (winner?.value !== record) {
        if (!(error instanceof StoreConflictError)) throw error
        // Someone else was faster and may have released it already.
        return winner ? { acquired: false, heldBy: holderIn(winner.value, key) } : acquire()
      }
    }
    return { acquired: true, lock: heldLock(store, key, record) }
  }

  return { acquire }
}

function heldLock(store: LockStore, key: string, record: string): HeldLock {
  /** Changes our own record, whatever its revision is now. Returns false if there is another one, or none. */
  const change = async (act: (condition: { ifRevision: number }) => Promise<unknown>): Promise<boolean> => {
    for (;;) {
      const found = await store.get(key)
      if (found?.value !== record) return false
      try {
        await act({ ifRevision: found.revision })
        return true
      } catch (error) {
        // It was renewed in between, or someone else took it. Read it again.
        if (!(error instanceof StoreConflictError)) throw error
      }
    }
  }
  return {
    renew: () => change((condition) => store.put(key, record, condition)),
    async release() {
      await change((condition) => store.delete(key, condition))
    },
  }
}

/** Empty if the record is unreadable. The lock is then free only when its term ends. */
const holderIn = (record: string, key: string): string => lockFormat.tryParse(record, key)?.holder ?? ''
