import { createHash, generateKeyPairSync, sign } from 'node:crypto'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { execa } from 'execa'
import { expect } from 'vitest'
import { writeImage } from '../../../src/assets/oci-image.ts'
import { fileEntry, textEntry } from '../../../src/assets/tar.ts'
import { createAuthority, issueCertificate } from '../../../src/state/pki/certificates.ts'
import { assets } from '../../e2e/support/kubectl.ts'
import { eventually } from '../../e2e/support/wait.ts'

export const passwords = { registry: 'pull $(me) "now"', proxy: 'p@ss:wörd/%41' }

const namespace = 'holdfast-company'

/** A computer on the machines' bridge with Debian's docker-registry, a proxy and an OpenID provider. All have a private CA. */
export async function startCompany({ cidr, device }: { cidr: string; device: string }) {
  const dir = mkdtempSync(join(tmpdir(), 'holdfast-company-'))
  const address = cidr.replace(/\.0\/24$/, '.180')
  const write = (name: string, text: string) => writeFileSync(join(dir, name), text)
  const authority = await createAuthority('company CA')
  const names = { dnsNames: ['images.company.example'], ipAddresses: [address] }
  const { certPem, keyPem } = await issueCertificate(authority, {
    commonName: 'company',
    usages: 'server',
    ...names,
  })
  const signer = generateKeyPairSync('rsa', { modulusLength: 2048 })
  const bcrypt = await execa('perl', ['-e', 'print crypt(<STDIN>, $ARGV[0])', `$2y$05$${'u'.repeat(22)}`], {
    input: passwords.registry,
  })
  write('ca.pem', authority.certPem)
  write('cert.pem', certPem)
  write('key.pem', keyPem)
  write(
    'keys.json',
    JSON.stringify({ keys: [{ ...signer.publicKey.export({ format: 'jwk' }), kid: 'one', alg: 'RS256' }] }),
  )
  write('proxy-login', `agent:${passwords.proxy}`)
  write('htpasswd', `puller:${bcrypt.stdout}\n`)
  write(
    'registry.yml',
    JSON.stringify({
      version: '0.1',
      storage: { filesystem: { rootdirectory: join(dir, 'data') } },
      http: {
        addr: `${address}:5000`,
        tls: { certificate: join(dir, 'cert.pem'), key: join(dir, 'key.pem') },
      },
      auth: { htpasswd: { realm: 'company', path: join(dir, 'htpasswd') } },
    }),
  )
  // Installing the package would start a registry on this host.
  await execa('apt-get', ['download', 'docker-registry'], { cwd: dir })
  await execa('dpkg-deb', ['--extract', readdirSync(dir).find((name) => name.endsWith('.deb')), 'root'], {
    cwd: dir,
  })
  await execa('ip', ['netns', 'delete', namespace], { reject: false })
  for (const words of [
    `netns add ${namespace}`,
    `link add hf-company master ${device} up type veth peer eth0 netns ${namespace}`,
    `-n ${namespace} address add ${address}/24 dev eth0`,
    `-n ${namespace} link set eth0 up`,
    `-n ${namespace} link set lo up`,
  ])
    await execa('ip', words.split(' '))
  let log = ''
  const servers = [
    [join(dir, 'root/usr/bin/docker-registry'), 'serve', join(dir, 'registry.yml')],
    [process.execPath, join(import.meta.dirname, 'company-servers.ts'), dir, address],
  ].map((words) => execa('ip', ['netns', 'exec', namespace, ...words], { reject: false }))
  for (const { stdout } of servers) stdout.on('data', (text) => (log += text))

  function registry(method: string, path: string, body?: Buffer, type = 'application/octet-stream') {
    const options = {
      method,
      ca: authority.certPem,
      auth: `puller:${passwords.registry}`,
      headers: { 'content-type': type },
    }
    return new Promise<{ status?: number; location?: string }>((resolve, reject) =>
      request(new URL(path, `https://${address}:5000`), options, (answer) =>
        resolve({ status: answer.resume().statusCode, location: answer.headers.location }),
      )
        .on('error', reject)
        .end(body),
    )
  }
  await eventually('the registry answers', 30_000, async () =>
    expect((await registry('GET', '/v2/')).status).toBe(200),
  )

  return {
    address,
    issuer: `https://${address}:8443`,
    caFile: join(dir, 'ca.pem'),
    /** The registry's requests, and the hosts that the proxy let through. */
    log: () => log,
    token(claims: object): string {
      const part = (value: object) => Buffer.from(JSON.stringify(value)).toString('base64url')
      const text = `${part({ alg: 'RS256', kid: 'one' })}.${part({ iss: this.issuer, exp: Math.round(Date.now() / 1000) + 600, ...claims })}`
      return `${text}.${sign('sha256', Buffer.from(text), signer.privateKey).toString('base64url')}`
    },
    /** An image with a layer that no machine has yet. It prints etcdctl's version. */
    async push(name: string): Promise<void> {
      const [archive, layout] = [join(dir, 'image.tar'), mkdtempSync(join(dir, 'layout-'))]
      const { binDir, versions } = await assets()
      const layer = [await fileEntry('etcdctl', join(binDir, 'etcdctl'), 0o755), textEntry('name', name)]
      await writeImage(
        {
          reference: `x/${name}:1`,
          architecture: versions.architecture,
          layer,
          entrypoint: ['/etcdctl', 'version'],
        },
        archive,
      )
      await execa('tar', ['-xf', archive, '-C', layout])
      const [{ digest, mediaType }] = JSON.parse(readFileSync(join(layout, 'index.json'), 'utf8')).manifests
      const blob = (one: string) => readFileSync(join(layout, 'blobs', one.replace(':', '/')))
      const { config, layers } = JSON.parse(blob(digest).toString())
      for (const part of [config, ...layers]) {
        const { location } = await registry('POST', `/v2/${name}/blobs/uploads/`)
        const sum = createHash('sha256').update(blob(part.digest)).digest('hex')
        expect((await registry('PUT', `${location}&digest=sha256:${sum}`, blob(part.digest))).status).toBe(
          201,
        )
      }
      expect((await registry('PUT', `/v2/${name}/manifests/1`, blob(digest), mediaType)).status).toBe(201)
    },
    async stop(): Promise<void> {
      for (const server of servers) server.kill('SIGKILL')
      await Promise.all(servers)
      await execa('ip', ['netns', 'delete', namespace])
      rmSync(dir, { recursive: true, force: true })
    },
  }
}
