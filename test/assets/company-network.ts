import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import type { AddressInfo, Socket } from 'node:net'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { createAuthority, issueCertificate } from '../../src/state/pki/certificates.ts'
import { scratch } from './scratch.ts'
import { files } from './site.ts'

export const proxyPassword = 'hunter2'
const storage = 'release-assets.githubusercontent.com'

/**
 * A proxy on loopback that wants a password and inspects TLS with a CA of its own. It connects to nothing: it answers
 * for the official sites itself, under their real names, and redirects to another host as GitHub does.
 */
export async function companyNetwork(contents: Record<string, Buffer>) {
  const ca = await createAuthority('Inspecting proxy')
  const dnsNames = ['dl.k8s.io', 'github.com', storage]
  const pair = await issueCertificate(ca, { commonName: 'inspected', dnsNames, usages: 'server' })
  const published = files({ ...contents, '/': 'GitHub', '/release/stable.txt': 'v1' })
  const sites = createSecureServer({ cert: pair.certPem, key: pair.keyPem }, (request, response) => {
    const { url = '', headers } = request
    if (headers.host === 'github.com' && url in contents)
      return response.writeHead(302, { location: `https://${storage}${url}` }).end()
    if ((headers.host === 'dl.k8s.io') !== url.startsWith('/release/')) return response.writeHead(404).end()
    return published(request, response)
  })
  const sockets: Socket[] = []
  const tunnels = new Set<string>()
  const proxy = createServer((_, response) => response.writeHead(403).end())
  proxy.on('connect', ({ headers, url = '' }, socket: Socket) => {
    sockets.push(socket.on('error', () => {}))
    if (headers['proxy-authorization'] !== `Basic ${btoa(`me:${proxyPassword}`)}`)
      return socket.end('HTTP/1.1 407 Proxy Authentication Required\r\n\r\n')
    tunnels.add(url)
    socket.write('HTTP/1.1 200 Connection established\r\n\r\n')
    return sites.emit('connection', socket)
  })
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy()
    proxy.close()
  })
  const caFile = join(await scratch(), 'ca.crt')
  await writeFile(caFile, ca.certPem)
  const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`
  // Without a scheme, as people write it. SSL_CERT_FILE takes the place of the system's certificates.
  const env = { https_proxy: `me:${proxyPassword}@${address}`, no_proxy: 'localhost', SSL_CERT_FILE: caFile }
  return { env, address, tunnels }
}
