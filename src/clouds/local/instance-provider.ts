import { readFile, stat } from 'node:fs/promises'
import { Agent } from 'node:http'
import type { Backups, InstanceProvider } from '../../agent/instance-provider.ts'
import { HoldfastError, hasCode, messageOf } from '../../base/errors.ts'
import { partsOf, sha256OfFile } from '../../base/exec/local.ts'
import { isTooNew } from '../../base/format.ts'
import { timeLimitMs } from '../../base/time-limit.ts'
import type { Machine, Volume } from '../../core/inventory.ts'
import type { Backup } from '../../state/backups/backup.ts'
import {
  type Entry,
  type PutCondition,
  type StateStore,
  type Stored,
  StoreUnavailableError,
} from '../../state/store/store.ts'
import { CloudUnavailableError, call, type SnapshotReceipt } from './api/wire.ts'
import { identityFormat } from './records/formats.ts'

interface LocalInstanceProviderOptions {
  /** Default `/etc/holdfast/identity.json`. */
  identityFile?: string
  /** Default `/opt/holdfast/cloud/cloud.sock`. The socket is the machine's identity. */
  socketPath?: string
  connectTimeoutMs?: number
  answerTimeoutMs?: number
}

/**
 * The agent's side of the local cloud. Every call except a backup times out after `answerTimeoutMs` (default 10 s).
 * @throws HoldfastError `cloud-unavailable` if the local cloud's process is not running; the store then throws
 * StoreUnavailableError.
 */
export function localInstanceProvider(options: LocalInstanceProviderOptions = {}): InstanceProvider {
  const {
    identityFile = '/etc/holdfast/identity.json',
    socketPath = '/opt/holdfast/cloud/cloud.sock',
    ...bounds
  } = options
  const agent = new Agent({ keepAlive: true })
  const ask: Ask = (method, path, body, limit) =>
    call({ socketPath, method, path, agent, ...bounds, ...limit, ...(body === undefined ? {} : { body }) })
  const store = remoteStore(`the local cloud's socket ${socketPath}`, ask)
  return {
    async identify() {
      try {
        return identityFormat.parse(await readFile(identityFile, 'utf8'), identityFile)
      } catch (error) {
        if (isTooNew(error)) throw error
        throw new HoldfastError('identity-missing', `${identityFile} cannot be read: ${messageOf(error)}`, {
          cause: error,
          remedy: 'The local cloud writes it before a machine boots; replace this machine.',
        })
      }
    },
    machines: () => ask<Machine[]>('GET', '/machines'),
    volumes: (seat) => ask<Volume[]>('GET', `/volumes?seat=${encodeURIComponent(seat)}`),
    attach: (volumeId) => ask<{ device: string }>('POST', `/volumes/${encodeURIComponent(volumeId)}/attach`),
    createVolume: (seat, etcd) => ask<Volume>('POST', '/volumes', { seat, etcd }),
    restart: (machineId) => ask('POST', `/machines/${encodeURIComponent(machineId)}/restart`),
    terminate: (machineId) => ask('POST', `/machines/${encodeURIComponent(machineId)}/terminate`),
    bootMs: 60_000,
    store: () => store,
    keepsTokensApart: true,
    backups: remoteBackups(ask),
  }
}

type Ask = <T>(
  method: 'GET' | 'POST' | 'PUT' | 'DELETE',
  path: string,
  body?: unknown,
  limit?: { answerTimeoutMs: number },
) => Promise<T>

function remoteBackups(ask: Ask): Backups {
  let receipt: SnapshotReceipt | undefined
  return {
    list: () => ask<Backup[]>('GET', '/backups'),
    async send(path, manual) {
      receipt = undefined
      const takesStream = await ask('GET', '/backups/snapshot').then(
        () => true,
        (error: unknown) => (hasCode(error, 'no-such-call') ? false : Promise.reject(error)),
      )
      if (!takesStream) return sendInParts(ask, path)
      const answerTimeoutMs = 2 * timeLimitMs((await stat(path)).size)
      receipt = await ask('PUT', `/backups/snapshot?manual=${manual}`, partsOf(path), { answerTimeoutMs })
    },
    async add(backup, file) {
      // After a downgrade, the daemon needs the checksum of the whole file.
      const sha256 = receipt?.knowsEtcdChecksum ? backup.sha256 : await sha256OfFile(file)
      // The daemon copies it to the backup destination. An older one stores it unchanged, and sends no response.
      const answerTimeoutMs = 2 * timeLimitMs(backup.sizeBytes)
      const sent = { ...backup, sha256 }
      return (await ask<Backup | undefined>('POST', '/backups', sent, { answerTimeoutMs })) ?? sent
    },
  }
}

/** Any command of an earlier release replaces the daemon with its own, and the backups must go on. */
async function sendInParts(ask: Ask, path: string): Promise<void> {
  let offset = 0
  for await (const part of partsOf(path)) {
    const body = { offset, base64: part.toString('base64') }
    await ask('POST', '/backups/parts', body, { answerTimeoutMs: timeLimitMs(part.length) })
    offset += part.length
  }
}

/** The state store behind the socket. After a truncated response or a timeout, the outcome of a write is unknown. */
function remoteStore(location: string, ask: Ask): StateStore {
  const guarded: Ask = async <T>(...args: Parameters<Ask>): Promise<T> => {
    try {
      return await ask<T>(...args)
    } catch (error) {
      if (error instanceof CloudUnavailableError)
        throw new StoreUnavailableError(location, error.message, error)
      throw error
    }
  }
  const at = (key: string) => `/store?key=${encodeURIComponent(key)}`
  return {
    location,
    get: async (key) => (await guarded<{ stored: Stored | null }>('GET', at(key))).stored ?? undefined,
    put: async (key, value, condition?: PutCondition) =>
      (await guarded<{ revision: number }>('PUT', at(key), { value, condition })).revision,
    delete: async (key, condition) => {
      await guarded('DELETE', at(key), condition ? { condition } : {})
    },
    list: async (prefix) =>
      (await guarded<{ keys: string[] }>('GET', `/store/keys?prefix=${encodeURIComponent(prefix)}`)).keys,
    entries: async (prefix) =>
      (await guarded<{ entries: Entry[] }>('GET', `/store/entries?prefix=${encodeURIComponent(prefix)}`))
        .entries,
  }
}
