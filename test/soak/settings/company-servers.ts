/**
 * A company's OpenID provider on port 8443, and its proxy on port 3128. The proxy wants a password, and leads only to the
 * registry on port 5000, under a name that no machine can resolve. Prints each host that it lets through.
 *   company-servers.ts DIR ADDRESS
 */
import { readFileSync } from 'node:fs'
import { createServer as createProxy } from 'node:http'
import { createServer } from 'node:https'
import { connect } from 'node:net'
import { join } from 'node:path'

const [dir, address] = process.argv.slice(2)
const read = (name: string) => readFileSync(join(dir, name))
const issuer = `https://${address}:8443`

createServer({ key: read('key.pem'), cert: read('cert.pem') }, (request, response) => {
  const discovery = { issuer, jwks_uri: `${issuer}/keys`, id_token_signing_alg_values_supported: ['RS256'] }
  response.setHeader('content-type', 'application/json')
  response.end(request.url === '/keys' ? read('keys.json') : JSON.stringify(discovery))
}).listen(8443, address)

createProxy()
  .on('connect', (request, socket) => {
    socket.on('error', () => {})
    if (request.headers['proxy-authorization'] !== `Basic ${read('proxy-login').toString('base64')}`)
      return void socket.end('HTTP/1.1 407 Proxy Authentication Required\r\n\r\n')
    if (request.url !== 'images.company.example:443') return void socket.end('HTTP/1.1 403 Forbidden\r\n\r\n')
    console.log(request.url)
    const registry = connect(5000, address, () => socket.write('HTTP/1.1 200 OK\r\n\r\n'))
    registry.on('error', () => socket.destroy())
    socket.pipe(registry).pipe(socket)
  })
  .listen(3128, address)
