/**
 * A read-only OCI registry. DIR has one file per digest, and tags.json, which maps `REPOSITORY:TAG` to a digest.
 *   registry-server.ts DIR URL
 */
import { createReadStream, readdirSync, readFileSync, statSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { pipeline } from 'node:stream'

const [dir, url] = process.argv.slice(2)
const { hostname, port } = new URL(url)
const tags = JSON.parse(readFileSync(join(dir, 'tags.json'), 'utf8'))
const digests = new Set(readdirSync(dir))

createServer((request, response) => {
  const [, repository, kind, name] =
    /^\/v2\/([^?]+)\/(manifests|blobs)\/([^?]+)/.exec(request.url ?? '') ?? []
  const digest = tags[`${repository}:${name}`] ?? name
  if (!digests.has(digest)) return void response.writeHead(request.url === '/v2/' ? 200 : 404).end()
  response.writeHead(200, {
    'content-type':
      kind === 'blobs' ? 'application/octet-stream' : 'application/vnd.oci.image.manifest.v1+json',
    'content-length': statSync(join(dir, digest)).size,
    'docker-content-digest': digest,
  })
  if (request.method === 'HEAD') response.end()
  else pipeline(createReadStream(join(dir, digest)), response, () => {})
}).listen(Number(port), hostname)
