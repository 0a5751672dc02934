/**
 * A company's proxy on 127.0.0.1:3128 that wants a password, and behind it a registry with a certificate of the
 * company's own. It forwards nothing: whatever host is asked for, the registry answers with one image.
 *   company-proxy.ts DIR
 * DIR has `key.pem`, `cert.pem`, `login` (USER:PASSWORD) and `image/`, an OCI image layout. Prints each host asked for.
 */
import { existsSync, readFileSync } from 'node:fs'
import { createServer as createProxy } from 'node:http'
import { createServer } from 'node:https'
import { join } from 'node:path'

const [dir = ''] = process.argv.slice(2)
const read = (name: string): Buffer => readFileSync(join(dir, name))
const [manifest] = JSON.parse(read('image/index.json').toString()).manifests

const registry = createServer({ key: read('key.pem'), cert: read('cert.pem') }, (request, response) => {
  const digest = /sha256:[0-9a-f]+/.exec(request.url ?? '')?.[0] ?? manifest.digest
  const blob = `image/blobs/${digest.replace(':', '/')}`
  if (!existsSync(join(dir, blob))) return void response.writeHead(404).end()
  const body = read(blob)
  const type = digest === manifest.digest ? manifest.mediaType : 'application/octet-stream'
  response.writeHead(200, {
    'content-type': type,
    'content-length': body.length,
    'docker-content-digest': digest,
  })
  response.end(body)
})

createProxy()
  .on('connect', (request, socket) => {
    socket.on('error', () => {})
    if (request.headers['proxy-authorization'] !== `Basic ${read('login').toString('base64')}`) {
      return void socket.end('HTTP/1.1 407 Proxy Authentication Required\r\n\r\n')
    }
    console.log(request.url)
    socket.write('HTTP/1.1 200 OK\r\n\r\n')
    registry.emit('connection', socket)
  })
  .listen(3128, '127.0.0.1')
