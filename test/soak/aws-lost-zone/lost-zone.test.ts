import { createServer } from 'node:net'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { type Bed, startBed, storePlace } from '../../aws-emulator/bed.ts'
import { listen } from '../../aws-emulator/listen.ts'
import { whyNoMoto } from '../../aws-emulator/moto.ts'
import { type AwsCluster, clusterOn } from '../../e2e/support/aws-cluster.ts'

const name = 'zones.example.com'
const why = whyNoMoto()

describe.skipIf(why)(`the zone of the Instance Connect Endpoint is down${why ? ` (${why})` : ''}`, () => {
  /** It accepts connections and never answers. */
  const silent = createServer((socket) => socket.on('error', () => {}))
  let bed: Bed
  let cluster: AwsCluster

  beforeAll(async () => {
    bed = await startBed()
    cluster = clusterOn(bed, name, `s3://${storePlace.bucket}/${storePlace.prefix}`)
    const dnsName = `127.0.0.1:${await listen(silent, '127.0.0.1')}`
    const answer = `<DescribeInstanceConnectEndpointsResponse><instanceConnectEndpointSet><item><dnsName>${dnsName}</dnsName></item></instanceConnectEndpointSet></DescribeInstanceConnectEndpointsResponse>`
    bed.front.fault = ({ action }) => (action === 'DescribeInstanceConnectEndpoints' ? { answer } : undefined)
  }, 600_000)
  afterEach((context) => cluster.afterTest(context))
  afterAll(async () => {
    silent.close()
    await cluster?.close()
  }, 600_000)

  test('commands say how to get a bastion, and then work through it', { timeout: 600_000 }, async () => {
    const [, zone = ''] = bed.zones
    await cluster.holdfast(
      'create',
      'cluster',
      name,
      `--zones=${bed.zones}`,
      `--master-zones=${zone}`,
      '--node-count=0',
    )
    await cluster.holdfast('update', 'cluster', name, '--yes')
    await expect.poll(() => cluster.masters(), { timeout: 60_000 }).toHaveLength(1)
    const { id } = cluster.masterIn(1)
    const shell = async () => (await cluster.start(['shell', id, 'hostname'])).said

    await expect.poll(shell, { timeout: 60_000 }).toContain('spec.aws.sshAccess')
    await cluster.declareSpec({ aws: { sshAccess: [`${bed.gateway}/32`] } })
    await cluster.holdfast('update', 'cluster', name, '--yes')

    await cluster.works()
    expect(await cluster.holdfast('shell', id, 'hostname')).toMatch(/^ip-10-/)
    expect(await cluster.holdfast('kubectl', '--name', name, 'get', 'nodes')).toContain(id)
    expect(await cluster.holdfast('etcd', 'status', name)).toContain('main')
  })
})
