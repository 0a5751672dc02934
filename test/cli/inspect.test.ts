import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer as createProxy } from 'node:http'
import { createServer } from 'node:https'
import { type AddressInfo, connect, createServer as createListener, type Server } from 'node:net'
import { dirname, join } from 'node:path'
import type { TLSSocket } from 'node:tls'
import { promisify } from 'node:util'
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
  vi,
} from 'vitest'
import { parse } from 'yaml'
import {
  type CertificatePair,
  createAuthority,
  crossSign,
  issueCertificate,
} from '../../src/state/pki/certificates.ts'
import { clusterOf, type Described } from '../features/inspect/clusters.ts'
import { serveExec } from '../features/inspect/exec-server.ts'
import { type TestCli, testCli } from './support.ts'

/* The whole command against a stand-in for an apiserver, which returns one object for each page of a list. */

const healthy: Described = { cluster: 'kubeadm' }
const fully = ['--exec', '--assume-ha', '10.0.0.100']
let cli: TestCli
let cluster: ReturnType<typeof clusterOf>
let ca: CertificatePair
let client: CertificatePair
let server: ReturnType<typeof createServer>
let port: number
let requests: { method?: string; path: string; user: unknown }[]
/** Statuses for the next requests whose path has this text. */
let refusals: Record<string, number[]>

async function listen(listener: Server): Promise<number> {
  await once(listener.listen(0, '127.0.0.1'), 'listening')
  return (listener.address() as AddressInfo).port
}

function answer(path: string, query: URLSearchParams): object | string | undefined {
  if (path === '/version') return { gitVersion: cluster.version }
  if (path.endsWith('/metrics')) return cluster.metrics(path).join('\n')
  const found = cluster.objects[path]
  if (!Array.isArray(found)) return found
  const at = Number(query.get('continue'))
  return {
    metadata: at + 1 < found.length ? { continue: String(at + 1) } : {},
    items: found.slice(at, at + 1),
  }
}

beforeAll(async () => {
  ca = await createAuthority('ca')
  client = await issueCertificate(ca, { commonName: 'me', usages: 'client', days: 30 })
  const serving = await issueCertificate(ca, {
    commonName: 'api',
    usages: 'server',
    ipAddresses: ['127.0.0.1'],
    dnsNames: ['api.invalid'],
  })
  const tls = {
    cert: serving.certPem,
    key: serving.keyPem,
    ca: ca.certPem,
    requestCert: true,
    rejectUnauthorized: false,
  }
  server = createServer(tls, ({ method, url, headers, socket }, response) => {
    const { pathname, searchParams } = new URL(url, 'https://api')
    requests.push({ method, path: pathname, user: headers['impersonate-user'] })
    const isKnown = (socket as TLSSocket).authorized || headers.authorization === 'Bearer good'
    const refusal = Object.entries(refusals)
      .find(([part]) => pathname.includes(part))?.[1]
      .shift()
    const body = answer(pathname.replace('/k8s/clusters/c-1', ''), searchParams)
    response.statusCode = isKnown ? (refusal ?? (body ? 200 : 404)) : 401
    response.end(
      response.statusCode !== 200
        ? '{"message":"refused"}'
        : typeof body === 'string'
          ? body
          : JSON.stringify(body),
    )
  })
  server.on('upgrade', ({ method, url }) =>
    requests.push({ method, path: url.split('?')[0], user: undefined }),
  )
  server.on(
    'upgrade',
    serveExec((command) => cluster.etcdctl(command)),
  )
  port = await listen(server)
})
afterAll(() => void server.close())
beforeEach(() => {
  cli = testCli()
  cluster = clusterOf(healthy)
  requests = []
  refusals = {}
})
afterEach(() => cli.remove())

function write(name: string, content: string | object): string {
  const path = join(cli.cwd, name)
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content), { mode: 0o755 })
  return path
}

const clusterEntry = (fields = {}) => ({
  name: 'shop',
  cluster: { server: `https://127.0.0.1:${port}`, 'certificate-authority-data': btoa(ca.certPem), ...fields },
})
const contextEntry = (name: string) => ({ name, context: { cluster: name, user: 'me' } })

function inspect(words: string[] = [], { fields = {}, user = { token: 'good' } as object } = {}) {
  const entries = {
    clusters: [clusterEntry(fields)],
    users: [{ name: 'me', user }],
    contexts: [contextEntry('shop')],
  }
  write('.kube/config', { 'current-context': 'shop', ...entries })
  return cli.run(['inspect', ...words], { uid: 1000 })
}

describe('a report', () => {
  test('reads every page, only with GET, and leaves no home or cache', async () => {
    const { code, out } = await inspect()

    expect([code, out.split('\n', 3)]).toEqual([
      5,
      [
        'shop: the control plane survives the loss of: any worker unknown · any master unknown · any zone unknown',
        '      no applications found',
        'kubeadm · Kubernetes v1.37.3 · nodes: 5 · zones: 3',
      ],
    ])
    expect(out).toContain('? Cannot check the certificates stored on the nodes')
    expect(
      requests.filter(({ method, path }) => method !== 'GET' || /secrets|\/exec|\/proxy/.test(path)),
    ).toEqual([])
    expect(readdirSync(cli.cwd)).toEqual(['.kube'])
  })

  test('with --exec knows etcd and the kubelets', async () => {
    expect((await inspect(fully)).code).toBe(0)

    cluster = clusterOf({ ...healthy, notReady: ['master-3'], kubelets: { 'worker-1': '10.0.0.1' } })
    const { code, out } = await inspect([...fully, '-o', 'json'])

    expect(code).toBe(3)
    expect(JSON.parse(out).findings.slice(0, 3)).toMatchObject([
      { check: 'etcd-quorum', nodes: ['master-1', 'master-2'], zones: ['a', 'b'] },
      { check: 'api-endpoint', nodes: ['master-1'] },
      { check: 'etcd-leftover' },
    ])
  })

  test('fails for a warning only with --strict', async () => {
    cluster = clusterOf({ ...healthy, budgets: { db: [1, 1, 1] } })

    expect([(await inspect(fully)).code, (await inspect([...fully, '--strict'])).code]).toEqual([0, 3])
  })

  test("has the expiry of the server's and the client's certificates", async () => {
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 350 * 86_400_000 })
    onTestFinished(() => void vi.useRealTimers())
    const user = { 'client-certificate-data': btoa(client.certPem), 'client-key-data': btoa(client.keyPem) }

    expect((await inspect()).out).toMatch(/! The API serving certificate expires in 1[45] days/)
    expect(await inspect([], { user })).toMatchObject({
      code: 2,
      err: expect.stringContaining('certificate expired on'),
    })
  })

  test('finds the expiry of a CA with CRLF and without a last line break', async () => {
    const { certPem } = await createAuthority('old', { years: 0 })
    const data = { 'client-ca-file': certPem.trim().replaceAll('\n', '\r\n') }
    cluster.objects['/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication'] = { data }

    expect((await inspect()).out).toContain('✗ The client CA has expired')
  })

  test('says what is missing, and asks again if it is throttled', async () => {
    refusals = { validatingwebhook: [403], poddisruption: [500], '/nodes': [429] }

    const { code, out } = await inspect(fully)

    expect(code).toBe(5)
    expect(out).toMatch(
      /any worker unknown.*nodes: 5.*The API did not return disruption budgets.*is not allowed to read webhooks/s,
    )
  })

  test("keeps the cluster's strings as text, on the page and on the terminal", async () => {
    const flag = '--x=<script>alert(1)</script>\u001b[2J'
    cluster = clusterOf({
      ...healthy,
      nodes: 'master-1:"><img> master-2:b worker-1:b',
      flags: { 'etcd master-1': [flag] },
    })

    const { out } = await inspect(['--html', 'report.html'])

    const page = readFileSync(join(cli.cwd, 'report.html'), 'utf8')
    expect(page).toContain('&#60;script&#62;alert(1)')
    expect(page).not.toMatch(/<script|<img/)
    expect(page.match(/<section class="zone no"/g)).toHaveLength(2)
    expect(out).toContain('</script> [2J')
  })

  test('--print-role needs no cluster, and grants writing only with --exec', async () => {
    const verbs = async (...words: string[]) =>
      new Set(
        parse((await cli.run(['inspect', '--print-role', ...words])).out).rules.flatMap((rule) => rule.verbs),
      )

    expect([await verbs(), await verbs('--exec')]).toEqual([
      new Set(['get', 'list']),
      new Set(['get', 'list', 'create']),
    ])
  })
})

describe('kubeconfigs', () => {
  const works = { code: 0, err: '' }
  const plugin = (script: string) => {
    write('.kube/login', `#!/bin/sh\n${script}`)
    return {
      exec: { apiVersion: 'client.authentication.k8s.io/v1', command: './login', provideClusterInfo: true },
    }
  }

  test('several files are merged, and paths are relative to each', async () => {
    write('one/ca.crt', ca.certPem)
    write('two/me.crt', client.certPem)
    write('two/me.key', client.keyPem)
    const own = clusterEntry({ 'certificate-authority-data': undefined, 'certificate-authority': 'ca.crt' })
    const user = { 'client-certificate': 'me.crt', 'client-key': 'me.key' }
    const files = [
      join(cli.cwd, 'missing'),
      write('empty', ''),
      write('one/config', { 'current-context': 'other', clusters: [own], contexts: [contextEntry('other')] }),
      write('two/config', {
        'current-context': 'shop',
        clusters: [clusterEntry({ server: 'https://127.0.0.1:9' })],
        users: [{ name: 'me', user }],
        contexts: [contextEntry('shop'), { ...contextEntry('shop'), name: 'holdfast-try' }],
      }),
    ]
    const run = (...words: string[]) =>
      cli.run(['inspect', ...fully, ...words], { env: { KUBECONFIG: files.join(':') } })

    expect(await run('--context', 'shop')).toMatchObject(works)
    expect(await run('--cluster', 'try')).toMatchObject(works)
    expect(await run()).toMatchObject({ code: 2, err: expect.stringContaining('context other') })
  })

  test('credentials come from a file, a plugin or an OIDC provider', async () => {
    write('.kube/token', 'good\n')
    const users = [
      { tokenFile: 'token' },
      plugin(`case $KUBERNETES_EXEC_INFO in *127.0.0.1*) echo '{"status":{"token":"good"}}'; esac`),
      { 'auth-provider': { name: 'oidc', config: { 'id-token': 'good' } } },
    ]

    for (const user of users) expect(await inspect(fully, { user })).toMatchObject(works)
  })

  test("a server's path and an impersonated user are kept", async () => {
    const fields = { server: `https://127.0.0.1:${port}/k8s/clusters/c-1/` }

    await inspect([], { fields, user: { token: 'good', as: 'reader' } })

    expect(requests.length).toBeGreaterThan(10)
    expect(
      requests.filter(({ path, user }) => !/^\/k8s\/clusters\/c-1\/\w/.test(path) || user !== 'reader'),
    ).toEqual([])
  })

  test('a certificate is verified under its given name, unless that is turned off', async () => {
    const unknown = { 'certificate-authority-data': undefined }
    const refused = { code: 1, err: expect.stringContaining('certificate-authority') }

    expect(await inspect(fully, { fields: { 'tls-server-name': 'api.invalid' } })).toMatchObject(works)
    expect(await inspect(fully, { fields: { 'tls-server-name': 'other.invalid' } })).toMatchObject(refused)
    expect(await inspect(fully, { fields: unknown })).toMatchObject(refused)
    expect(await inspect(fully, { fields: { ...unknown, 'insecure-skip-tls-verify': true } })).toMatchObject(
      works,
    )
  })

  test('its CA may be an intermediate one, without the root', async () => {
    const intermediate = await crossSign(await createAuthority('root'), ca.certPem)
    const fields = { 'certificate-authority-data': btoa(intermediate) }

    expect(await inspect(fully, { fields })).toMatchObject(works)
  })

  test("without a CA, the system's CAs count", async () => {
    await inspect(['--print-role'], { fields: { 'certificate-authority-data': undefined } })
    // Node reads them once in each process.
    const env = { PATH: process.env.PATH, HOME: cli.cwd, SSL_CERT_FILE: write('system.crt', ca.certPem) }
    const main = join(import.meta.dirname, '../../src/cli/main.ts')
    const words = [main, 'inspect', '--kubeconfig', join(cli.cwd, '.kube/config'), ...fully]

    const { stdout } = await promisify(execFile)(process.execPath, words, { env })

    expect(stdout).toContain('any master yes')
  })

  test('requests and execs go through its proxy', async () => {
    const proxy = createProxy().on('connect', (_, socket) => {
      const inner = connect(port, '127.0.0.1', () => socket.write('HTTP/1.1 200 OK\r\n\r\n'))
      for (const end of [socket, inner]) end.on('error', () => {})
      socket.pipe(inner).pipe(socket)
    })
    onTestFinished(() => void proxy.close())
    const fields = {
      server: 'https://127.0.0.1:9',
      'tls-server-name': 'api.invalid',
      'proxy-url': `http://127.0.0.1:${await listen(proxy)}`,
    }

    expect(await inspect(fully, { fields })).toMatchObject(works)
  })

  test.each([
    [
      'a token that has expired',
      () => ({ user: { token: 'top-secret' } }),
      2,
      'rejected its credentials (401)',
    ],
    [
      'a plugin that fails',
      () => ({ user: plugin('echo top-secret; echo log in >&2; exit 1') }),
      2,
      'log in',
    ],
    [
      'a missing plugin',
      () => ({ user: { exec: { apiVersion: 'v1', command: './none' } } }),
      2,
      'not installed',
    ],
    ['a missing token file', () => ({ user: { tokenFile: 'none' } }), 2, '.kube/none'],
    ['a damaged key', () => ({ user: { 'client-key-data': btoa('top-secret') } }), 2, 'key is not valid'],
    [
      'a SOCKS proxy',
      () => ({ fields: { 'proxy-url': 'socks5://a:top-secret@127.0.0.1:9' } }),
      2,
      'not an HTTP',
    ],
    [
      'a server with a password',
      () => ({ fields: { server: `https://me:top-secret@127.0.0.1:${port}` }, user: { token: 'bad' } }),
      2,
      'rejected its credentials',
    ],
    ['a closed port', () => ({ fields: { server: 'https://127.0.0.1:9' } }), 1, 'ECONNREFUSED'],
  ])('%s gives an error without secrets', async (_, given, code, text) => {
    const ran = await inspect([], given())

    expect(ran).toMatchObject({ code, out: '', err: expect.stringContaining(text) })
    expect(ran.err).not.toContain('top-secret')
  })

  test('a server that never responds gives an error within seconds', async () => {
    const silent = createListener((socket) => socket.resume())
    onTestFinished(() => void silent.close())

    const ran = await inspect([], { fields: { server: `https://127.0.0.1:${await listen(silent)}` } })

    expect(ran).toMatchObject({ code: 1, err: expect.stringContaining('no response within 5000 ms') })
  })
})
