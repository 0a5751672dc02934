import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { createServer as createTcpServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { listen } from '../../aws-emulator/listen.ts'
import { sshEntrance } from '../../aws-emulator/ssh-entrance.ts'

const tunnel = join(import.meta.dirname, '../../../src/clouds/aws/tunnel.ts')

const instance = (id: string, tags: Record<string, string>, publicAddress = '') =>
  `<item><instancesSet><item><instanceId>${id}</instanceId><vpcId>vpc-1</vpcId><instanceState><name>running</name></instanceState>
  <privateIpAddress>127.0.0.9</privateIpAddress><ipAddress>${publicAddress}</ipAddress><tagSet>${Object.entries(
    { 'holdfast/cluster': 'try', 'holdfast/uuid': 'ours', ...tags },
  )
    .map(([key, value]) => `<item><key>${key}</key><value>${value}</value></item>`)
    .join('')}</tagSet></item></instancesSet></item>`

const strangers = [
  instance('i-other', { 'holdfast/uuid': 'theirs' }, '127.0.0.3'),
  instance('i-worker', { 'holdfast/role': 'node' }, '127.0.0.4'),
]

/** Runs the program against a scripted AWS, and with an `ssh` that prints its arguments and echoes. */
async function reach(entrance: 'works' | 'is silent' | 'refuses', named: readonly string[], input = 'hello') {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-test-tunnel-'))
  writeFileSync(join(folder, 'key.pub'), 'ssh-ed25519 AAAA')
  writeFileSync(join(folder, 'ssh'), '#!/bin/sh\necho "$@"\nexec cat\n', { mode: 0o755 })
  const keyed: string[] = []
  const sshd = createTcpServer(
    (socket) => socket.on('error', () => {}).write('SSH-2.0\n') && socket.pipe(socket),
  )
  const sshPort = await listen(sshd, '127.0.0.1')
  const server = createServer(async (request, response) => {
    const body = await text(request)
    if (body.startsWith('{')) return response.end(keyed.push(JSON.parse(body).InstanceId) && '{}')
    const action = new URLSearchParams(body).get('Action')
    const machines = body.includes('InstanceId.1') ? instance('i-master', {}) : named.join('')
    const endpoints = `<instanceConnectEndpointSet><item><instanceConnectEndpointId>eice-12345678</instanceConnectEndpointId><dnsName>${request.headers.host}</dnsName></item></instanceConnectEndpointSet>`
    return response.end(
      `<${action}Response>${endpoints}<reservationSet>${machines}</reservationSet></${action}Response>`,
    )
  }).on('upgrade', ({ url = '', headers }, socket) => {
    const toLoopback = url.replace('127.0.0.9', '127.0.0.1').replace('remotePort=22', `remotePort=${sshPort}`)
    if (entrance === 'works')
      sshEntrance(async () => true).emit('upgrade', { url: toLoopback, headers }, socket)
    socket.on('error', () => {})
    if (entrance === 'refuses') socket.end('HTTP/1.1 503 Unavailable\r\n\r\n')
  })
  onTestFinished(() => {
    server.close()
    sshd.close()
    rmSync(folder, { recursive: true })
  })
  const child = spawn(process.execPath, [tunnel, 'us-east-1', 'i-master', join(folder, 'key.pub')], {
    env: {
      PATH: `${folder}:${process.env.PATH}`,
      HOME: folder,
      AWS_ENDPOINT_URL: `http://127.0.0.1:${await listen(server, '127.0.0.1')}`,
      AWS_EC2_METADATA_DISABLED: 'true',
      AWS_ACCESS_KEY_ID: 'operator',
      AWS_SECRET_ACCESS_KEY: 'secret',
    },
    timeout: 30_000,
  })
  let out = ''
  child.stdin.on('error', () => {}).write(input)
  child.stdout.on('data', (part: Buffer) => {
    out += part.toString()
    if (out.endsWith(input)) child.stdin.end()
  })
  const [said, [code]] = await Promise.all([text(child.stderr), once(child, 'close')])
  return { out, said, code, keyed }
}

test('the endpoint carries more than fits into one message', { timeout: 40_000 }, async () => {
  const input = `${'x'.repeat(300_000)}end`

  const { out, code } = await reach('works', [], input)

  expect([code, out === `SSH-2.0\n${input}`]).toEqual([0, true])
})

test.for(['is silent', 'refuses'] as const)(
  'if the endpoint %s, the cluster’s own bastion leads to the machine',
  { timeout: 40_000 },
  async (entrance) => {
    const { out, code, keyed } = await reach(entrance, [...strangers, instance('i-bastion', {}, '127.0.0.2')])

    expect(out).toMatch(/HostKeyAlias=i-bastion .*-W 127\.0\.0\.9:22 .* -- 127\.0\.0\.2\nhello$/)
    expect([code, keyed]).toEqual([0, ['i-master', 'i-bastion']])
  },
)

test('without a bastion, the error says how to get one', { timeout: 40_000 }, async () => {
  const { out, said, code, keyed } = await reach('refuses', strangers)

  expect([code, out, keyed]).toEqual([1, '', ['i-master']])
  expect(said).toMatch(/did not connect to i-master.*spec\.aws\.sshAccess/)
})
