import { setTimeout as sleep } from 'node:timers/promises'
import { awsClient } from '../../src/base/aws/client.ts'
import { operatorAws } from '../../src/base/aws/operator.ts'
import { elementsAt, parseXml, textAt } from '../../src/base/aws/xml.ts'
import { awsApi, filters, tagsOf } from '../../src/clouds/aws/api.ts'
import { adminCall } from './admin.ts'
import type { Bed } from './bed.ts'

/** What the tests need from any AWS. */
export type Aws = Pick<Bed, 'zones' | 'call' | 'machines' | 'env' | 'stop'>

export interface RealSettings {
  bucket: string
  region: string
  /** The range that this computer connects from. */
  access: string
}

/** Undefined unless the user asked for a real account. @throws Error if a setting is missing. */
export function realSettings(env: NodeJS.ProcessEnv): RealSettings | undefined {
  const { HOLDFAST_TEST_AWS_BUCKET: bucket, AWS_REGION: region, HOLDFAST_TEST_AWS_ACCESS: access } = env
  if (!bucket) return undefined
  if (region && access) return { bucket, region, access }
  throw new Error(
    'Also set AWS_REGION to the region of the bucket, and HOLDFAST_TEST_AWS_ACCESS to your public address, such as 192.0.2.10/32.',
  )
}

/** How many of each run at most, and their price in us-east-1, in dollars an hour. */
const prices: [what: string, count: number, each: number][] = [
  ['t3.medium instances', 5, 0.0416],
  ['network load balancers', 2, 0.0225],
  ['NAT gateways', 3, 0.045],
  ['addresses of the endpoint for EC2', 3, 0.01],
  ['public IPv4 addresses', 6, 0.005],
  ['GiB of gp3', 5 * 32 + 6 * 20, 0.08 / 730],
]
const hours = 2
const thinkMs = 20_000

export function costText({ region }: RealSettings): string {
  const total = prices.reduce((sum, [, count, each]) => sum + count * each * hours, 0)
  const lines = prices.map(([what, count]) => `  ${count} ${what}`)
  return [
    `This creates in your account, in ${region}, for up to ${hours} hours:`,
    ...lines,
    `That costs about $${total.toFixed(2)} at the prices of us-east-1, plus traffic. Press Ctrl-C within ${thinkMs / 1000} s to stop.`,
  ].join('\n')
}

/** @param prefix of the state store. `stop` deletes everything below it, so it must be new. */
export async function openRealAccount(settings: RealSettings, cluster: string, prefix: string): Promise<Aws> {
  const { bucket, region } = settings
  console.log(
    `${costText(settings)}\nIf the run is killed: holdfast delete cluster ${cluster} --state s3://${bucket}/${prefix} --yes`,
  )
  await sleep(thinkMs)
  const client = awsClient({ ...operatorAws(), region, timeoutMs: 30_000 })
  const api = awsApi(client, region)
  const offered = await api.all('ec2', 'DescribeInstanceTypeOfferings', 'instanceTypeOfferingSet/item', {
    LocationType: 'availability-zone',
    ...filters({ 'instance-type': 't3.medium' }),
  })
  let machines: ReturnType<Aws['machines']> = []
  const look = async () => {
    const wanted = filters({ 'tag:holdfast/cluster': cluster, 'instance-state-name': 'running' })
    machines = (
      await api.all('ec2', 'DescribeInstances', 'reservationSet/item/instancesSet/item', wanted)
    ).map((one) => ({
      id: textAt(one, 'instanceId'),
      address: textAt(one, 'privateIpAddress'),
      zone: textAt(one, 'placement/availabilityZone'),
      role: tagsOf(one)['holdfast/role'] ?? '',
    }))
  }
  const looking = setInterval(() => look().catch(console.log), 2_000)
  const someKeys = async () => {
    const { text } = await client({
      service: 's3',
      method: 'GET',
      path: `/${bucket}`,
      query: { 'list-type': '2', prefix: `${prefix}/` },
    })
    return elementsAt(parseXml(text), 'ListBucketResult/Contents').map((one) => textAt(one, 'Key'))
  }
  return {
    zones: offered
      .map((one) => textAt(one, 'location'))
      .sort()
      .slice(0, 3),
    call: adminCall(client),
    machines: () => machines,
    env: {},
    async stop() {
      clearInterval(looking)
      for (let keys = await someKeys(); keys.length > 0; keys = await someKeys()) {
        for (const key of keys) {
          const { status } = await client({ service: 's3', method: 'DELETE', path: `/${bucket}/${key}` })
          if (status >= 300) throw new Error(`s3://${bucket}/${key} cannot be deleted: ${status}`)
        }
      }
    },
  }
}
