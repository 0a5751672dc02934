import { randomUUID } from 'node:crypto'
import { type BucketOptions, bucketClient, notAListing, tryParseListing } from '../../base/aws/bucket.ts'
import { type AwsResponse, awsError } from '../../base/aws/client.ts'
import type { AwsRequest } from '../../base/aws/sign.ts'
import { textAt } from '../../base/aws/xml.ts'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { assertKey, isKey } from './keys.ts'
import { decodeRecord, encodeRecord } from './record.ts'
import {
  checkCondition,
  type PutCondition,
  type StateStore,
  type Stored,
  StoreUnavailableError,
} from './store.ts'

/** An object as it was last read or written. */
interface CachedObject {
  etag: string
  revision: number
  /** Undefined: the key was deleted. */
  value: string | undefined
  /** The writer, to recognize our own write if its response was lost. */
  writer: string | undefined
}

interface S3StoreOptions extends BucketOptions {
  /** For other servers than AWS. Some accept a conditional write and ignore its condition. */
  testsConditions?: boolean
}

const writerHeader = 'x-amz-meta-holdfast-writer'
/** The maximum number of write attempts. Every lost race means that another writer made progress. */
const maxWriteAttempts = 50

const tombstone = (revision: number): string => `# holdfast 1 deleted at revision ${revision}\n`
const tombstoneForm = /^# holdfast 1 deleted at revision ([1-9]\d{0,14})\n$/
/** Tombstones are smaller than any record, so that a listing shows which they are. */
const smallestRecord = encodeRecord({ value: '', revision: 1 }).length

/**
 * A store in an S3 bucket: each key is an object, in the same form as the files of `file.ts`.
 *
 * Writes are conditional on the ETag. ETags depend on the content, which contains the revision, so an ETag never
 * repeats. A deleted key leaves a tombstone with its revision: a recreated key continues from there.
 * Objects are only read, listed and written, never deleted.
 * @see https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html
 */
export function openS3Store({ bucket, prefix, testsConditions, ...aws }: S3StoreOptions): StateStore {
  const folder = prefix ? `${prefix}/` : ''
  const location = `s3://${bucket}/${folder}`.replace(/\/$/, '')
  const cache = new Map<string, CachedObject>()
  const client = bucketClient(aws)
  let wasUsed = false
  let isTrusted = !testsConditions

  async function ask(request: Omit<AwsRequest, 'host' | 'service' | 'path'>, key = ''): Promise<AwsResponse> {
    const path = key ? `/${bucket}/${folder}${key}` : `/${bucket}`
    return client({ service: 's3', path, ...request }).catch((error: unknown) => {
      throw error instanceof HoldfastError
        ? error
        : new StoreUnavailableError(location, messageOf(error), error)
    })
  }

  function failure({ status, text }: AwsResponse): StoreUnavailableError {
    const { code, message } = awsError(text)
    const isMistake = !wasUsed && (status === 403 || status === 404)
    return new StoreUnavailableError(
      location,
      `S3 returned ${[status, code].join(' ').trim()}${message && `: ${message}`}`,
      undefined,
      isMistake,
    )
  }

  async function read(key: string): Promise<CachedObject | undefined> {
    const answer = await ask({ method: 'GET' }, key)
    if (answer.status === 404 && awsError(answer.text).code === 'NoSuchKey') {
      cache.delete(key)
      return undefined
    }
    if (answer.status !== 200) throw failure(answer)
    wasUsed = true
    const deleted = tombstoneForm.exec(answer.text)
    const record: { revision: number; value?: string } = deleted
      ? { revision: Number(deleted[1]) }
      : decodeRecord(`${location}/${key}`, Buffer.from(answer.text))
    const writer = answer.headers[writerHeader]?.toString()
    const found = {
      etag: answer.headers.etag ?? '',
      revision: record.revision,
      value: record.value,
      writer,
    }
    cache.set(key, found)
    return found
  }

  /** Writes with a condition that cannot hold. It takes two attempts if a server checks only existing objects. */
  async function refuseIgnoredConditions(): Promise<void> {
    const isWritten = async (): Promise<boolean> => {
      const request = { method: 'PUT', body: tombstone(1), headers: { 'if-match': '"0"' } } as const
      return (await ask(request, 'probe/conditions')).status === 200
    }
    if ((await isWritten()) && (await isWritten()))
      throw new StoreUnavailableError(
        location,
        "its server ignores conditional writes, so commands could overwrite each other's changes",
        undefined,
        true,
      )
    isTrusted = true
  }

  /** Replaces or creates an object. Returns false if someone else was faster. */
  async function replace(
    key: string,
    before: CachedObject | undefined,
    after: Stored | Deleted,
  ): Promise<boolean> {
    if (!isTrusted) await refuseIgnoredConditions()
    const { revision, value } = after
    const writer = randomUUID()
    const body = value === undefined ? tombstone(revision) : encodeRecord({ value, revision })
    const condition: Record<string, string> = before ? { 'if-match': before.etag } : { 'if-none-match': '*' }
    const answer = await ask({ method: 'PUT', body, headers: { ...condition, [writerHeader]: writer } }, key)
    if (answer.status === 200) {
      wasUsed = true
      cache.set(key, { etag: answer.headers.etag ?? '', revision, value, writer })
      return true
    }
    const isLost = answer.status === 412 || awsError(answer.text).code === 'NoSuchKey'
    if (!isLost) throw failure(answer)
    if (!answer.repeated) return false
    // An earlier attempt may have succeeded even though its response was lost.
    if ((await read(key))?.writer === writer) return true
    throw new StoreUnavailableError(location, `it is not known whether ${key} was written`)
  }

  /** @param next what to write in place of the current record; undefined if nothing has to be written. */
  async function change(
    key: string,
    condition: PutCondition | undefined,
    next: (before: CachedObject | undefined) => Stored | Deleted | undefined,
  ): Promise<number> {
    assertKey(key)
    // The last known state is usually current. If it is not, S3 rejects the write.
    const last = cache.get(key)
    const fits = !condition || ('ifRevision' in condition && last?.revision === condition.ifRevision)
    let before = last?.value !== undefined && fits ? last : await read(key)
    for (let race = 0; race < maxWriteAttempts; race += 1) {
      checkCondition(key, before?.value === undefined ? undefined : before.revision, condition)
      const after = next(before)
      if (!after || (await replace(key, before, after))) return after?.revision ?? 0
      before = await read(key)
    }
    throw new StoreUnavailableError(location, `${key} kept changing`)
  }

  async function listed(start: string): Promise<{ key: string; etag: string }[]> {
    const found: { key: string; etag: string }[] = []
    let token = ''
    do {
      // Backups and binaries are below `.holdfast`. Every key sorts after `/`, and those names before it.
      const from: Record<string, string> = token
        ? { 'continuation-token': token }
        : { 'start-after': `${folder}/` }
      const query = { 'list-type': '2', prefix: folder + start, ...from }
      const answer = await ask({ method: 'GET', query })
      if (answer.status !== 200) throw failure(answer)
      const page = tryParseListing(answer.text)
      if (!page) throw new StoreUnavailableError(location, notAListing)
      wasUsed = true
      for (const object of page.objects) {
        if (Number(textAt(object, 'Size')) < smallestRecord) continue
        found.push({ key: textAt(object, 'Key').slice(folder.length), etag: textAt(object, 'ETag') })
      }
      token = page.token
    } while (token)
    return found.filter(({ key }) => isKey(key))
  }

  return {
    location,
    async get(key) {
      assertKey(key)
      return storedIn(await read(key))
    },
    put: (key, value, condition) =>
      change(key, condition, (before) => ({ value, revision: (before?.revision ?? 0) + 1 })),
    async delete(key, condition) {
      await change(key, condition, (before) =>
        before?.value === undefined ? undefined : { revision: before.revision },
      )
    },
    list: async (start) => (await listed(start)).map(({ key }) => key),
    async entries(start) {
      const found = await Promise.all(
        (await listed(start)).map(async ({ key, etag }) => {
          const last = cache.get(key)
          return { key, stored: storedIn(last?.etag === etag ? last : await read(key)) }
        }),
      )
      return found.flatMap(({ key, stored }) => (stored ? [{ key, ...stored }] : []))
    },
  }
}

interface Deleted {
  revision: number
  value?: undefined
}

const storedIn = (cached: CachedObject | undefined): Stored | undefined =>
  cached?.value === undefined ? undefined : { value: cached.value, revision: cached.revision }
