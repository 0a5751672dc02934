import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { awsClient } from '../../../src/base/aws/client.ts'
import { encodeRecord } from '../../../src/state/store/record.ts'
import { openS3Store } from '../../../src/state/store/s3.ts'
import { type StateStore, StoreConflictError } from '../../../src/state/store/store.ts'
import { type Moto, startMoto, whyNoMoto } from '../../aws-emulator/moto.ts'
import { storeConformance } from '../../conformance/store.ts'

const credentials = async () => ({ accessKeyId: 'test', secretAccessKey: 'test' })
const writerHeader = 'x-amz-meta-holdfast-writer'
const why = whyNoMoto()

describe.skipIf(why)(`S3 store${why ? ` (${why})` : ''}`, () => {
  let moto: Moto
  let stores = 0
  // On a busy host moto takes seconds for an answer.
  const timeouts = { timeoutMs: 60_000, retryMs: 60_000 }
  const options = () => ({ bucket: 'state', endpoint: moto.endpoint, credentials, ...timeouts })
  const open = (prefix = `test-${++stores}`): StateStore =>
    openS3Store({ ...options(), prefix, testsConditions: true })

  beforeAll(async () => {
    moto = await startMoto()
    const client = awsClient({ region: 'us-east-1', ...options() })
    expect((await client({ service: 's3', method: 'PUT', path: '/state' })).status).toBe(200)
  })
  afterAll(() => moto?.stop())

  storeConformance('s3', async () => open())

  test('entries sees what another process changed, created and deleted', async () => {
    const [one, other] = [open('shared'), open('shared')]
    await one.put('c/a', 'old')
    await one.put('c/b', 'b')
    await one.entries('c/')

    await other.put('c/a', 'new')
    await other.delete('c/b')
    await other.put('c/c', 'c')

    expect((await one.entries('c/')).map(({ key, value }) => [key, value])).toEqual([
      ['c/a', 'new'],
      ['c/c', 'c'],
    ])
  })

  test('a revision that this process remembers is no proof: S3 compares', async () => {
    const [one, other] = [open('stale'), open('stale')]
    const seen = await one.put('c/a', 'one')
    await other.put('c/a', 'other')

    await expect(one.put('c/a', 'late', { ifRevision: seen })).rejects.toThrow(StoreConflictError)
    expect((await one.get('c/a'))?.value).toBe('other')
  })

  test('a bucket that does not exist is a mistake of the user', async () => {
    const store = openS3Store({ ...options(), bucket: 'no-such-bucket', prefix: '' })

    await expect(store.get('c/a')).rejects.toMatchObject({
      code: 'store-unavailable',
      message: expect.stringContaining('NoSuchBucket'),
      exitCode: 2,
    })
  })
})

describe('S3 store: answers that moto never gives', () => {
  /** Answers one request after the other from the list, and remembers who asked for what. */
  async function scripted(
    answers: { status: number; headers?: Record<string, string>; body?: string }[],
    more = {},
  ) {
    const asked: { writer: unknown; region: string | undefined }[] = []
    const server = createServer((request, response) => {
      request.resume().on('end', () => {
        const region = /\/([a-z0-9-]+)\/s3\/aws4_request/.exec(request.headers.authorization ?? '')?.[1]
        const writer = request.headers[writerHeader]
        asked.push({ writer, region })
        const { status, headers = {}, body = '' } = answers.shift() ?? { status: 500 }
        const own = asked.findLast((one) => one.writer)?.writer
        if (headers[writerHeader] === 'own') headers[writerHeader] = String(own)
        response.writeHead(status, headers).end(body)
      })
    })
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const store = openS3Store({ bucket: 'b', prefix: 'p', endpoint, credentials, retryMs: 2_000, ...more })
    return { store, asked, close: () => server.close() }
  }
  const missing = { status: 404, body: '<Error><Code>NoSuchKey</Code></Error>' }
  const record = (value: string) => encodeRecord({ value, revision: 1 })

  test.each([
    ['ignores conditions', [200, 200, 200], /ignores conditional writes/],
    ['checks them', [412, 200, 200], /^written$/],
    ['checks them only for an existing object', [200, 412, 200, 200], /^written$/],
  ])('another server than AWS that %s', async (_, statuses, outcome) => {
    const answers = [missing, ...statuses.map((status) => ({ status }))]
    const { store, close } = await scripted(answers, { testsConditions: true })

    const writes = store.put('c/a', 'one').then(() => store.put('c/a', 'two'))

    expect(await writes.then(() => 'written', String).finally(close)).toMatch(outcome)
  })

  test('busy is asked again', async () => {
    const busy = { status: 503, body: '<Error><Code>SlowDown</Code></Error>' }
    const { store, close } = await scripted([busy, busy, { status: 200, body: record('x') }])

    expect((await store.get('c/a'))?.value).toBe('x')
    close()
  })

  test('a list has several pages', async () => {
    const page = (key: string, size: number, more = '') => ({
      status: 200,
      body: `<?xml version="1.0"?>\n<ListBucketResult>${more}<Contents><Key>p/${key}</Key><Size>${size}</Size></Contents></ListBucketResult>`,
    })
    const next = '<NextContinuationToken>1/a&amp;b=</NextContinuationToken>'
    const { store, close } = await scripted([
      page('c/a', 200, next),
      page('c/deleted', 50, next),
      page('c/b', 200),
    ])

    expect(await store.list('c/')).toEqual(['c/a', 'c/b'])
    close()
  })

  test.each([
    ['nothing', ''],
    ['a page of a proxy', '<html><body>Sign in</body></html>'],
    ['cut off', '<ListBucketResult><Contents>'],
    ['continued without a token', '<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>'],
  ])('a list that is %s means that the store is unavailable, not empty', async (_, body) => {
    const { store, close } = await scripted([{ status: 200, body }])

    await expect(store.list('c/').finally(close)).rejects.toMatchObject({ code: 'store-unavailable' })
  })

  test('the bucket’s own region is used once S3 names it', async () => {
    const elsewhere = { status: 301, headers: { 'x-amz-bucket-region': 'eu-west-1' } }
    const { store, asked, close } = await scripted([elsewhere, { status: 200, body: record('x') }])

    await store.get('c/a')

    expect(asked.map(({ region }) => region)).toEqual(['us-east-1', 'eu-west-1'])
    close()
  })

  test.each([
    ['its own', 'own', true],
    ['somebody else’s', 'other', false],
  ])('a write without an answer, and then a record that is %s', async (_, writer, isOwn) => {
    const lost = { status: 500 }
    const taken = { status: 412, body: '<Error><Code>PreconditionFailed</Code></Error>' }
    const there = { status: 200, headers: { etag: '"1"', [writerHeader]: writer }, body: record('x') }
    const { store, close } = await scripted([missing, lost, taken, there])

    const put = store.put('c/a', 'x', { ifAbsent: true })

    if (isOwn) expect(await put).toBe(1)
    else await expect(put).rejects.toMatchObject({ code: 'store-unavailable' })
    close()
  })
})
