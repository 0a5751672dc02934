import { KubeApiError, type KubeList } from '../../controlplane/api.ts'
import { uncordon } from '../../controlplane/cordon.ts'
import { drainNode } from '../../controlplane/drain.ts'
import type { DrainApi } from '../../controlplane/drain-pods.ts'
import { type Host, HostCommandError } from '../../hosts/host.ts'
import { kubectl } from './look.ts'
import { type Work, workingMaster } from './work.ts'

/** A webhook may take 30 s. */
const requestTimeoutMs = 45_000

/** Moves a node's pods to others. */
export async function drain(
  work: Pick<Work, 'progress' | 'drain'>,
  master: Host,
  node: string,
): Promise<void> {
  if (work.drain.cloudOnly) return
  work.progress('its pods move to other nodes')
  await drainNode(apiThrough(master), node, { ...work.drain, progress: work.progress })
}

/** Lifts a cordon if Holdfast made it. */
export const endDrain = (master: Host, node: string): Promise<void> => uncordon(apiThrough(master), node)

export async function uncordonHosts(work: Work, names: readonly string[]): Promise<void> {
  const { host: master } = workingMaster(work, await work.look())
  for (const name of names) await endDrain(master, name)
}

/** The API through kubectl on a master, because SSH may be all that this computer reaches. */
function apiThrough(master: Host): DrainApi {
  const ask = async <T>(words: readonly string[], body?: unknown): Promise<T> => {
    const input = body === undefined ? {} : { input: JSON.stringify(body) }
    try {
      return JSON.parse(await kubectl(master, words, { ...input, timeoutMs: requestTimeoutMs })) as T
    } catch (error) {
      if (!(error instanceof HostCommandError)) throw error
      const [, reason = 'Unreachable', message = error.message] =
        /^Error from server(?: \((\w+)\))?: (.*)/ms.exec(error.stderr.trim()) ?? []
      throw new KubeApiError(0, reason, message, error)
    }
  }
  return {
    tryGet: <T>(path: string) =>
      ask<T>(['get', '--raw', path]).catch((error: unknown) => {
        if (error instanceof KubeApiError && error.reason === 'NotFound') return undefined
        throw error
      }),
    async list<T>(path: string): Promise<KubeList<T>> {
      const { items, metadata } = await ask<{ items?: T[]; metadata?: { continue?: string } }>([
        'get',
        '--raw',
        path,
      ])
      return {
        items: items ?? [],
        resourceVersion: '',
        ...(metadata?.continue ? { next: metadata.continue } : {}),
      }
    },
    create: (path, body) => ask(['create', '--raw', path, '--filename=-'], body),
    // kubectl has no raw patches, and a drain only patches nodes.
    patch: (path, body, { fieldManager } = {}) =>
      ask([
        ...['patch', 'node', path.slice(path.lastIndexOf('/') + 1), '--type=merge', '--output=json'],
        ...[`--field-manager=${fieldManager}`, `--patch=${JSON.stringify(body)}`],
      ]),
  }
}
