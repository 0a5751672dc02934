import { expect, test } from 'vitest'
import type { AwsClient } from '../../../src/base/aws/client.ts'
import { ec2 } from '../../../src/clouds/aws/agent/ec2.ts'

test.each([
  ['a raw disk', '/dev/sdf', true, true],
  ['the root disk', '/dev/sda1', true, false],
  ['a volume of etcd', '/dev/sdf', false, false],
  ['the volume of a claim', '/dev/xvdaa', false, false],
])('an agent tells whether an instance would take data with it: %s', async (_, name, deleted, expected) => {
  const device = `<deviceName>${name}</deviceName><ebs><deleteOnTermination>${deleted}</deleteOnTermination></ebs>`
  const instance = `<instancesSet><item><blockDeviceMapping><item>${device}</item></blockDeviceMapping></item></instancesSet>`
  const text = `<DescribeInstancesResponse><reservationSet><item>${instance}</item></reservationSet></DescribeInstancesResponse>`
  const client = (async () => ({ status: 200, text })) as unknown as AwsClient

  const [found] = await ec2(client).instances({ id: 'i-1' })

  expect(found?.machine.hasRawDisks).toBe(expected)
})
