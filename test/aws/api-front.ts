import { createServer, request as forward, type Server } from 'node:http'
import { buffer } from 'node:stream/consumers'

/** A machine's request to AWS. */
export interface Call {
  /** The machine's address. */
  from: string
  service: string
  /** `DescribeInstances`, or for S3 the method and the path. */
  action: string
  body: string
}

/** An error in place of the answer, or another request in place of this one. */
export type Fault = (call: Call) => { status: number; code: string } | { body: string } | undefined

/** Stands between the machines and moto: records their calls and injects faults. */
export interface ApiFront {
  server: Server
  calls: Call[]
  fault: Fault | undefined
}

/** @param onPassed is called for each request that reaches moto. */
export function apiFront(moto: string, onPassed: (call: Call) => void): ApiFront {
  const server = createServer(async (request, response) => {
    const { method, url: path = '', headers } = request
    const sent = await buffer(request).catch(() => undefined)
    if (!sent) return
    const service = /([\w-]+)\/aws4_request/.exec(headers.authorization ?? '')?.[1] ?? ''
    const text = service === 's3' ? '' : sent.toString()
    const named = new URLSearchParams(text).get('Action') ?? headers['x-amz-target']?.toString().split('.')[1]
    const call = {
      from: request.socket.remoteAddress ?? '',
      service,
      action: named ?? `${method} ${path}`,
      body: text,
    }
    front.calls.push(call)
    const fault = front.fault?.(call)
    if (fault && 'status' in fault)
      return response.writeHead(fault.status).end(`<Error><Code>${fault.code}</Code></Error>`)
    onPassed(call)
    const body = fault ? Buffer.from(fault.body) : sent
    const options = { method, path, agent: false, headers: { ...headers, 'content-length': body.length } }
    forward(moto, options, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 500, answer.headers)),
    )
      .on('error', () => response.destroy())
      .end(body)
  })
  const front: ApiFront = { server, calls: [], fault: undefined }
  return front
}
