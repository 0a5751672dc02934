import { HoldfastError } from '../../../base/errors.ts'
import type { Machine, Volume } from '../../../core/inventory.ts'
import { ETCD_NAMES, type EtcdName } from '../../../spec/types.ts'
import type { PutCondition, StateStore } from '../../../state/store/store.ts'
import type { backupCalls, SnapshotPart } from '../daemon/backups.ts'
import { type ApiHandler, type ApiRequest, notFound } from './server.ts'
import { isBytes, type SnapshotReceipt } from './wire.ts'

/** The calls available to a machine. The daemon binds them to the machine that owns the socket. */
interface MachineCalls {
  machines(): Promise<Machine[]>
  volumes(seat: string): Promise<Volume[]>
  attach(volumeId: string): Promise<{ device: string }>
  createVolume(seat: string, etcd: EtcdName): Promise<Volume>
  /** Responds, then reboots this machine. */
  reboot(): Promise<void>
  /** Masters only: restarts or terminates a machine of this cluster. */
  repair(machineId: string, action: 'restart' | 'terminate'): Promise<void>
  store(): Promise<StateStore>
  backups: ReturnType<typeof backupCalls>
}

/** The API on a machine's own socket. The agent uses it through `localInstanceProvider`. */
export function machineApi(calls: MachineCalls): ApiHandler {
  return async (request) => {
    const { method, parts, query, body } = request
    const route = `${method} /${parts.map((part, index) => (index === 1 && ['volumes', 'machines'].includes(parts[0] ?? '') ? ':id' : part)).join('/')}`
    switch (route) {
      case 'GET /machines':
        return await calls.machines()
      case 'POST /machines/:id/restart':
        return await calls.repair(required(parts[1], 'machine'), 'restart')
      case 'POST /machines/:id/terminate':
        return await calls.repair(required(parts[1], 'machine'), 'terminate')
      case 'GET /volumes':
        return await calls.volumes(required(query.get('seat'), 'seat'))
      case 'POST /volumes':
        return await calls.createVolume(required(field(body, 'seat'), 'seat'), etcdName(field(body, 'etcd')))
      case 'POST /volumes/:id/attach':
        return await calls.attach(required(parts[1], 'volume'))
      case 'POST /reboot':
        return await calls.reboot()
      case 'GET /backups':
        return await calls.backups.list()
      case 'POST /backups':
        return await calls.backups.add(body)
      // Agents ask this first, because the oldest releases accept a snapshot only in parts.
      case 'GET /backups/snapshot':
        return undefined
      case 'PUT /backups/snapshot':
        if (!isBytes(body)) throw bad('the snapshot is missing')
        await calls.backups.encrypt(body, query.get('manual') !== 'false')
        return { knowsEtcdChecksum: true } satisfies SnapshotReceipt
      case 'POST /backups/parts':
        return await calls.backups.receive(snapshotPart(body))
      default:
        if (parts[0] === 'store') return await storeApi(await calls.store(), request)
        throw notFound(request)
    }
  }
}

async function storeApi(store: StateStore, request: ApiRequest): Promise<unknown> {
  const { method, parts, query, body } = request
  if (parts.length === 2 && parts[1] === 'keys' && method === 'GET') {
    return { keys: await store.list(query.get('prefix') ?? '') }
  }
  if (parts.length === 2 && parts[1] === 'entries' && method === 'GET') {
    return { entries: await store.entries(query.get('prefix') ?? '') }
  }
  if (parts.length !== 1) throw notFound(request)
  const key = query.get('key')
  // The store itself rejects invalid keys, including an empty one.
  if (key === null) throw bad('key is missing')
  switch (method) {
    case 'GET':
      return { stored: (await store.get(key)) ?? null }
    case 'PUT':
      return {
        revision: await store.put(key, text(field(body, 'value')), putCondition(field(body, 'condition'))),
      }
    case 'DELETE': {
      const condition = putCondition(field(body, 'condition'))
      if (condition && !('ifRevision' in condition)) throw bad('a delete supports only ifRevision')
      await store.delete(key, condition)
      return undefined
    }
    default:
      throw notFound(request)
  }
}

const bad = (what: string) => new HoldfastError('bad-request', `Invalid local cloud request: ${what}`)

const field = (body: unknown, name: string): unknown =>
  typeof body === 'object' && body !== null ? (body as Record<string, unknown>)[name] : undefined

function text(value: unknown): string {
  if (typeof value !== 'string') throw bad('the value must be a string')
  return value
}

function required(value: unknown, name: string): string {
  if (typeof value !== 'string' || value === '') throw bad(`${name} is missing`)
  return value
}

function etcdName(value: unknown): EtcdName {
  const found = ETCD_NAMES.find((name) => name === value)
  if (!found) throw bad(`etcd must be one of ${ETCD_NAMES.join(', ')}`)
  return found
}

function snapshotPart(body: unknown): SnapshotPart {
  const offset = field(body, 'offset')
  if (typeof offset !== 'number' || !Number.isSafeInteger(offset) || offset < 0)
    throw bad('offset is missing')
  return { offset, base64: required(field(body, 'base64'), 'base64') }
}

/** An unknown condition must never turn into an unconditional write. */
function putCondition(value: unknown): PutCondition | undefined {
  if (value === undefined) return undefined
  if (field(value, 'ifAbsent') === true) return { ifAbsent: true }
  const revision = field(value, 'ifRevision')
  if (typeof revision === 'number') return { ifRevision: revision }
  throw bad('the condition is neither ifRevision nor ifAbsent')
}
