import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { awsClient } from '../../../src/base/aws/client.ts'
import { bucketObjects } from '../../../src/state/backups/bucket-objects.ts'
import { type Destination, openDestination } from '../../../src/state/backups/destination.ts'
import { scratch } from '../../assets/scratch.ts'
import { backupConformance, sent } from '../../conformance/backups.ts'
import { partsConformance } from '../../conformance/large-backups.ts'
import { accessKey, type S3Server, startGarage, startMinio } from './servers.ts'

describe.each([
  ['MinIO', startMinio],
  ['Garage', startGarage],
] as const)('%s', (name, start) => {
  let server: S3Server
  let opened = 0
  const credentials = async () => accessKey
  const options = (prefix: string) => ({ ...server, credentials, bucket: 'backups', prefix })
  const open = async (change: Partial<Destination> = {}) => {
    const { endpoint, region } = server
    const destination = { url: `s3://backups/test-${++opened}`, endpoint, region, accessKey, ...change }
    return openDestination(destination, { credentials: () => Promise.reject() }, await scratch())
  }

  beforeAll(async () => {
    server = await start()
  })
  afterAll(() => server?.stop())

  backupConformance(name, async () => {
    const store = await open()
    const prefix = `test-${opened}`
    await store.prepare('try')
    const client = awsClient({ ...server, credentials })
    return {
      store,
      files: async () => (await bucketObjects(options(prefix)).list('')).map((one) => one.name),
      async damage(file, body = 'rotten') {
        await client({ service: 's3', method: 'PUT', path: `/backups/${prefix}/${file}`, body })
      },
    }
  })

  partsConformance(() => options('parts'), false)

  test('a wrong key and a missing bucket are named', async () => {
    const wrongKey = await open({ accessKey: { ...accessKey, secretAccessKey: 'wrong' } })
    const noBucket = await open({ url: 's3://missing' })

    await expect(wrongKey.prepare('try')).rejects.toThrow(/403.*signature/i)
    await expect(noBucket.prepare('try')).rejects.toThrow('NoSuchBucket')
  })

  test('a full server is named, and gets no backup', async () => {
    const store = await open()
    const { backup, file } = await sent('2026-12-17T18:00:00Z', 'x'.repeat(3e6))
    server.fill()

    await expect(store.add(backup, file)).rejects.toMatchObject({ code: 'backups-full' })

    expect(await store.list('try')).toEqual([])
  })
})
