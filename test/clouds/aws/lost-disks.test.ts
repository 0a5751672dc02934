import { afterAll, beforeAll, expect, test } from 'vitest'
import { ec2 } from '../../../src/clouds/aws/agent/ec2.ts'
import { reportLostDisks, trimVolume } from '../../../src/clouds/aws/agent/lost-disks.ts'
import { type Account, startAccount } from '../../aws-emulator/account.ts'

let account: Account
beforeAll(async () => {
  account = await startAccount()
}, 600_000)
afterAll(() => account?.stop())

const minutes = (count: number) => count * 60_000
const volume = (claim: string, volumeHandle: string, createdAtMs = 0) => ({
  metadata: {
    creationTimestamp: new Date(createdAtMs).toISOString(),
    annotations: { 'pv.kubernetes.io/provisioned-by': 'ebs.csi.aws.com' },
  },
  spec: { csi: { volumeHandle }, claimRef: { namespace: 'shop', name: claim, uid: claim } },
  status: { phase: 'Bound' },
})

test('a claim whose disk was deleted gets an event once an hour, unless EC2 may not list the disk yet', async () => {
  const api = ec2(account.client)
  const newDisk = async (token: string) =>
    (await api.createVolume({ zone: account.zones[0], sizeGib: 1, tags: { Name: token }, token })).id
  const [kept, deleted] = [await newDisk('kept'), await newDisk('deleted')]
  await account.call('ec2', 'DeleteVolume', { VolumeId: deleted })
  const volumes = [volume('kept', kept), volume('lost', deleted), volume('new', 'vol-0123', minutes(59))].map(
    trimVolume,
  )
  const events: string[] = []
  const create = async (_, { reason, involvedObject }) => events.push(`${reason} ${involvedObject.name}`)
  const report = reportLostDisks(api, async () => ({ create }))

  await report(volumes, minutes(60))
  await report(volumes, minutes(61))
  expect(events).toEqual(['DataLost lost'])

  await report(volumes, minutes(120))
  expect(events).toEqual(['DataLost lost', 'DataLost lost', 'DataLost new'])
})
