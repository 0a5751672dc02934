import { once } from 'node:events'
import { createServer, request } from 'node:http'
import { expect, onTestFinished, test } from 'vitest'
import { bucketClient } from '../../../src/base/aws/bucket.ts'
import { awsEndpoint, signingRegion } from '../../../src/base/aws/endpoints.ts'
import type { SshHost } from '../../../src/base/exec/ssh.ts'
import { clusterProxy } from '../../../src/clouds/aws/cluster-proxy.ts'
import type { Inventory } from '../../../src/core/inventory.ts'
import { listen } from '../../aws-emulator/listen.ts'

test('the first requests to a bucket in another region succeed, also if they run side by side', async () => {
  const server = createServer(({ headers }, response) => {
    const isRight = headers.authorization?.includes('/eu-central-1/')
    response.writeHead(isRight ? 200 : 301, { 'x-amz-bucket-region': 'eu-central-1' }).end()
  })
  onTestFinished(() => void server.close())
  const endpoint = `http://127.0.0.1:${await listen(server, '127.0.0.1')}`
  const client = bucketClient({
    endpoint,
    credentials: async () => ({ accessKeyId: 'a', secretAccessKey: 'b' }),
  })

  const answers = await Promise.all(
    [1, 2, 3].map(() => client({ service: 's3', method: 'GET', path: '/state' })),
  )

  expect(answers.map(({ status }) => status)).toEqual([200, 200, 200])
})

test.each([
  ['iam', 'eu-central-1', 'https://iam.amazonaws.com', 'us-east-1'],
  ['route53', 'us-gov-east-1', 'https://route53.us-gov.amazonaws.com', 'us-gov-west-1'],
  ['s3', 'cn-north-1', 'https://s3.cn-north-1.amazonaws.com.cn', 'cn-north-1'],
])('%s for %s is at %s', (service, region, url, signedFor) => {
  expect([awsEndpoint(service, region), signingRegion(service, region)]).toEqual([url, signedFor])
})

test('an operator whom the public load balancer does not let in reaches the internal one through a master', async () => {
  const closed = createServer()
  const port = await listen(closed, '127.0.0.1')
  closed.close()
  const inventory = {
    endpoint: { address: '127.0.0.1', port, certificateName: 'internal' },
    machines: [{ id: 'i-1', role: 'master', state: 'running' }],
  } as Inventory
  const reached: string[] = []
  const connection = (address: string) => (reached.push(address) ? ['cat'] : [])
  const proxy = await clusterProxy(
    () => inventory,
    async () => ({ run: async () => ({}), connection }) as unknown as SshHost,
  )

  const [answer, socket] = await once(
    request(proxy, { method: 'CONNECT', path: `127.0.0.1:${port}` }).end(),
    'connect',
  )
  socket.destroy()

  expect([answer.statusCode, reached]).toEqual([200, ['internal']])
})

test('a tunnel leads through the master that a drill spares, and through another one once that is gone', async () => {
  const machines = ['i-1', 'i-2'].map((id, at) => ({
    id,
    role: 'master',
    state: 'running',
    address: `10.0.0.${at}`,
  }))
  const used: string[] = []
  const access = async (id: string) =>
    ({ run: async () => ({}), connection: () => (used.push(id) ? ['cat'] : []) }) as unknown as SshHost
  const proxy = await clusterProxy(() => ({ machines }) as Inventory, access, 'i-2')
  const connect = async () => {
    const [, socket] = await once(
      request(proxy, { method: 'CONNECT', path: '10.0.0.0:6443' }).end(),
      'connect',
    )
    socket.destroy()
  }

  await connect()
  machines.pop()
  await connect()

  expect(used).toEqual(['i-2', 'i-1'])
})
