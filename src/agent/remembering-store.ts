import { join } from 'node:path'
import { jsonFormat } from '../base/format.ts'
import { mapOf, number, object, string } from '../base/shape.ts'
import { type StateStore, type Stored, StoreUnavailableError } from '../state/store/store.ts'
import { readIfThere, writeIfChanged } from './files.ts'

/**
 * A store that saves the records that it last read on this machine's disk, so that a machine that was in the cluster
 * before can boot without the store. Only `recall` and `recallAll` use that copy.
 */
export interface RememberingStore extends StateStore {
  recall(key: string): Promise<Recalled>
  /** Like `list`, but falls back to the local copy while the store is unavailable. */
  recallAll(prefix: string): Promise<Recalled[]>
}

export interface Recalled {
  key: string
  stored?: Stored
  /** The result came from the store, and is no older than what was seen before. */
  fresh: boolean
  /** The store returned a lower revision than this machine has seen, or no longer has the key. */
  rolledBack: boolean
}

interface Memory {
  [key: string]: Stored
}

/** Every store key contains a slash, so no key can clash with `version`. */
const memoryFormat = jsonFormat<Memory>(mapOf(object<Stored>({ value: string, revision: number })))

/** @action keep-files */
export function rememberingStore(store: StateStore, folder: string): RememberingStore {
  const file = join(folder, 'remembered.json')
  let memory: Promise<Memory> | undefined
  let saving: Promise<unknown> = Promise.resolve()
  /** The file is out of date, for example because the disk was full. */
  let unsaved = false
  const load = (): Promise<Memory> => {
    memory ??= readIfThere(file).then((text) => (text ? memoryFormat.parse(text, file) : {}))
    return memory
  }
  const remember = async (key: string, stored: Stored): Promise<void> => {
    const known = await load()
    const before = known[key]
    // Ignore a stale response that arrives after something newer was written.
    const isNewer = !before || before.revision < stored.revision
    if (isNewer) known[key] = stored
    else if (!unsaved) return
    saving = saving.catch(() => {}).then(() => save(known))
    await saving
  }
  const save = async (known: Memory): Promise<void> => {
    unsaved = true
    await writeIfChanged(file, memoryFormat.write(known))
    unsaved = false
  }
  /** The store's response; undefined while it is unavailable. */
  const unlessUnavailable = async <T>(asking: Promise<T>): Promise<{ answer: T } | undefined> => {
    try {
      return { answer: await asking }
    } catch (error) {
      if (!(error instanceof StoreUnavailableError)) throw error
      return undefined
    }
  }
  /** `known`: the local copy from before the store was queried. */
  const compare = async (
    key: string,
    known: Stored | undefined,
    answered: { answer: Stored | undefined } | undefined,
  ): Promise<Recalled> => {
    if (!answered) return { key, ...(known ? { stored: known } : {}), fresh: false, rolledBack: false }
    const stored = answered.answer
    const newest = (await load())[key]
    const isOlder = known && (stored?.revision ?? 0) < known.revision
    // Same revision, different content: the store lost writes and reused their revisions.
    const differs = newest && stored?.revision === newest.revision && stored.value !== newest.value
    if (known && (isOlder || differs)) {
      return { key, stored: known, fresh: false, rolledBack: true }
    }
    if (stored) await remember(key, stored)
    return { key, ...(stored ? { stored } : {}), fresh: true, rolledBack: false }
  }
  return {
    location: store.location,
    get: (key) => store.get(key),
    delete: (key, condition) => store.delete(key, condition),
    list: (prefix) => store.list(prefix),
    entries: (prefix) => store.entries(prefix),
    async put(key, value, condition) {
      const revision = await store.put(key, value, condition)
      await remember(key, { value, revision })
      return revision
    },
    async recall(key) {
      const known = (await load())[key]
      return compare(key, known, await unlessUnavailable(store.get(key)))
    },
    async recallAll(prefix) {
      const known = new Map(Object.entries(await load()).filter(([key]) => key.startsWith(prefix)))
      const answered = await unlessUnavailable(store.entries(prefix))
      const found = new Map(
        answered?.answer.map(({ key, value, revision }) => [key, { value, revision }] as const),
      )
      const every = [...new Set([...known.keys(), ...found.keys()])].sort()
      return Promise.all(
        every.map((key) => compare(key, known.get(key), answered && { answer: found.get(key) })),
      )
    },
  }
}
