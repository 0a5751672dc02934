import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect, createSecureContext } from 'node:tls'
import { execa } from 'execa'
import { expect, onTestFinished, test, vi } from 'vitest'
import { peerFilesIn } from '../../../src/control-plane/kubeadm/agent/healing/link-tester.ts'
import {
  portHolder,
  testPeerPort,
  testPort,
  worstOf,
} from '../../../src/control-plane/kubeadm/agent/healing/links.ts'
import { createAuthority, issueCertificate } from '../../../src/state/pki/certificates.ts'
import { etcdBinaries, freePort, killChild } from '../../e2e/support/etcd.ts'
import { eventually } from '../../e2e/support/wait.ts'

const host = '127.0.0.1'
const anonymous = createSecureContext()
const linkTo = async ([client, peer = client]: number[]) =>
  worstOf([await testPort(host, client, anonymous), (await testPeerPort(host, peer, anonymous)).link])

function holderOf(ports: number[]) {
  const listen = portHolder(ports.map((port) => ({ host, port })))
  onTestFinished(() => listen(false))
  return listen
}

test('a link is open only while every port is held', async () => {
  const ports = [await freePort(), await freePort()]
  const [first, second] = ports.map((port) => holderOf([port]))

  await first(true)
  expect(await linkTo(ports)).toBe('refused')
  await second(true)
  expect(await linkTo(ports)).toBe('open')
  await first(false)
  expect(await linkTo(ports)).toBe('refused')
})

test('if one port is taken, the others stay free for whoever took it', async () => {
  const [free, taken] = [await freePort(), await freePort()]
  await holderOf([taken])(true)

  await expect(holderOf([free, taken])(true)).rejects.toThrow(/EADDRINUSE/)

  expect(await linkTo([free])).toBe('refused')
})

test('a spare hangs up on an etcd client without waiting for more than its hello', async () => {
  const port = await freePort()
  await holderOf([port])(true)
  const waits = vi.spyOn(Socket.prototype, 'setTimeout').mockReturnThis()
  onTestFinished(() => waits.mockRestore())

  await expect(once(connect({ host, port }), 'secureConnect')).rejects.toMatchObject({ code: 'ECONNRESET' })
})

test.concurrent.each([
  ["an older agent's spare, which hangs up at once", (socket) => socket.destroy()],
  ['a member that does not respond yet', (socket) => socket.on('error', () => {}).unref()],
])('the link to %s is open', async (_, accept) => {
  const port = await freePort()
  const server = createServer({ pauseOnConnect: true }, accept).listen(port, host).unref()
  await once(server, 'listening')

  const found = await testPeerPort(host, port, anonymous).finally(() => server.close())

  expect(found).toEqual({ link: 'open' })
})

const links = join(import.meta.dirname, '../../../src/control-plane/kubeadm/agent/healing/links.ts')
const testOwnPort = `
import { createSecureContext } from 'node:tls'
import { portHolder, testPeerPort, testPort } from ${JSON.stringify(links)}
const place = ['127.0.0.1', 2380, createSecureContext()]
await portHolder([{ host: place[0], port: place[1] }])(true)
console.log(await testPort(...place), (await testPeerPort(...place)).link)
process.exit()`

test.concurrent.runIf(process.getuid?.() === 0)(
  'a link with jumbo frames at both ends, and none between them, is silent',
  async () => {
    const drop = 'table ip mtu { chain in { type filter hook input priority 0; meta length > 8000 drop; }; }'
    const script = 'ip link set lo mtu 9000 up && nft "$0" && exec "$@"'
    const node = [process.execPath, '--input-type=module', '--eval', testOwnPort]

    const { stdout } = await execa('unshare', ['--net', 'sh', '-c', script, drop, ...node], {
      env: { NO_COLOR: '1' },
    })

    expect(stdout).toBe('open silent')
  },
)

test('etcd accepts only a peer certificate from its CA that has the address of the host', async () => {
  const [ca, otherCa] = [await createAuthority('etcd'), await createAuthority('other')]
  const issue = (authority: typeof ca, address: string) =>
    issueCertificate(authority, { commonName: 'peer', ipAddresses: [address], usages: 'both' })
  const own = await issue(ca, host)
  const folder = mkdtempSync(join(tmpdir(), 'hf-links-'))
  for (const [name, text] of Object.entries({ ca: ca.certPem, cert: own.certPem, key: own.keyPem }))
    writeFileSync(join(folder, name), text)
  const [clientUrl, port] = [`http://${host}:${await freePort()}`, await freePort()]
  const flags = [
    ...['--data-dir=data', '--unsafe-no-fsync', `--initial-cluster=default=https://${host}:${port}`],
    ...['listen-client', 'advertise-client'].map((name) => `--${name}-urls=${clientUrl}`),
    ...['listen-peer', 'initial-advertise-peer'].map((name) => `--${name}-urls=https://${host}:${port}`),
    ...[
      '--peer-cert-file=cert',
      '--peer-key-file=key',
      '--peer-trusted-ca-file=ca',
      '--peer-client-cert-auth',
    ],
  ]
  const etcd = spawn((await etcdBinaries()).etcd, flags, { cwd: folder, stdio: 'ignore' })
  onTestFinished(() => killChild(etcd).then(() => rmSync(folder, { recursive: true })))
  await eventually('etcd serves', 60_000, async () =>
    expect((await fetch(`${clientUrl}/version`)).ok).toBe(true),
  )
  const linkWith = async ({ certPem: cert, keyPem: key }: typeof own) =>
    (await testPeerPort(host, port, createSecureContext({ cert, key }))).link

  // A busy etcd that gives no verdict in time counts as open.
  for (const pair of [await issue(otherCa, host), await issue(ca, '127.0.0.9')])
    await eventually('etcd rejects it', 30_000, async () => expect(await linkWith(pair)).toBe('refused'))
  expect(await linkWith(own)).toBe('open')
})

test('the peer certificate is found through the flags and mounts of the manifest', () => {
  const command = ['etcd', '--peer-cert-file=/tls/peer.crt', '--peer-key-file=/tls/peer.key']
  const spec = {
    containers: [{ name: 'etcd', command, volumeMounts: [{ name: 'tls', mountPath: '/tls' }] }],
    volumes: [{ name: 'tls', hostPath: { path: '/srv/etcd' } }],
  }

  expect(peerFilesIn({ etcd: JSON.stringify({ spec }) })).toEqual({
    cert: '/srv/etcd/peer.crt',
    key: '/srv/etcd/peer.key',
  })
  expect(peerFilesIn({})).toBeUndefined()
})
