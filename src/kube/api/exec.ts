import { randomBytes } from 'node:crypto'
import type { Socket } from 'node:net'
import { addAbortSignal, type Writable } from 'node:stream'
import { lastLine } from '../../base/errors.ts'
import { parseJson } from '../../base/format.ts'
import type { Transport } from './api-transport.ts'

export interface PodCommand {
  namespace: string
  pod: string
  container: string
  command: readonly string[]
}

const timeoutMs = 10_000
const maxBytes = 2 ** 20
/** The first byte of each message. Source: pkg/streaming/remotecommand/websocket.go in k8s.io/cri-streaming. */
const channels = { stdout: 1, stderr: 2, status: 3 }

/**
 * Runs a command without input in a container, as `kubectl exec` does.
 * @returns its standard output, which must be short
 * @throws KubeApiError if the request is rejected, or an Error with the last line of the command's stderr
 */
export async function execInPod(
  transport: Transport,
  { namespace, pod, container, command }: PodCommand,
): Promise<string> {
  const query = new URLSearchParams({ container, stdout: 'true', stderr: 'true' })
  for (const word of command) query.append('command', word)
  const headers = {
    connection: 'Upgrade',
    upgrade: 'websocket',
    'sec-websocket-version': '13',
    'sec-websocket-key': randomBytes(16).toString('base64'),
    'sec-websocket-protocol': 'v4.channel.k8s.io',
  }
  const path = `/api/v1/namespaces/${namespace}/pods/${pod}/exec?${query}`
  const request = { method: 'GET', path, accept: '*/*', headers, timeoutMs }
  const messages = await transport.respond(request, ({ socket }) => readMessages(socket))
  const text = (channel: number): string =>
    Buffer.concat(messages.flatMap((one) => (one[0] === channel ? [one.subarray(1)] : []))).toString()
  const status = parseJson(text(channels.status)) as { status?: string; message?: string } | undefined
  if (status?.status === 'Success') return text(channels.stdout)
  const lastWords = lastLine(text(channels.stderr))
  throw new Error(lastWords || status?.message || `${command[0]} did not finish`)
}

/** Its types omit the frame parser, which reads a connection that is already upgraded. */
interface Ws {
  Receiver: new (options: { maxPayload: number }) => Writable
}

/** Until the server closes the connection, or has sent too much. */
async function readMessages(socket: Socket): Promise<Buffer[]> {
  const { Receiver } = (await import('ws')) as unknown as Ws
  const messages: Buffer[] = []
  let [bytes, isClosed] = [0, false]
  const receiver = new Receiver({ maxPayload: maxBytes })
    .on('message', (message: Buffer) => messages.push(message))
    .on('conclude', () => (isClosed = true))
    .on('error', () => (isClosed = true))
  for await (const chunk of addAbortSignal(AbortSignal.timeout(timeoutMs), socket)) {
    await new Promise((resolve) => receiver.write(chunk, resolve))
    bytes += chunk.length
    if (isClosed || bytes > maxBytes) break
  }
  return messages
}
