import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { onTestFinished } from 'vitest'
import { listen } from './listen.ts'

export interface Scripted {
  status: number
  body: string
  headers?: Record<string, string>
}

export const refusal = (status: number, code: string, more = ''): Scripted => ({
  status,
  body: `<Error><Code>${code}</Code>${more}</Error>`,
})

/** An endpoint on loopback for one test. Without an answer, it closes the connection. */
export async function scriptedAws(answer: (body: string, count: number) => Scripted | undefined) {
  const requests: string[] = []
  const server = createServer(async (request, response) => {
    const body = await text(request)
    const given = answer(body, requests.push(body))
    if (given) response.writeHead(given.status, given.headers).end(given.body)
    else response.destroy()
  })
  const endpoint = `http://127.0.0.1:${await listen(server, '127.0.0.1')}`
  onTestFinished(() => void server.close().closeAllConnections())
  const credentials = async () => ({ accessKeyId: 'key', secretAccessKey: 'secret' })
  return { requests, options: { endpoint, region: 'eu-west-1', credentials } }
}
