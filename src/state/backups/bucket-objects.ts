import { createHash, hash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { type BucketOptions, bucketClient, notAListing, tryParseListing } from '../../base/aws/bucket.ts'
import { type AwsClient, type AwsResponse, awsError } from '../../base/aws/client.ts'
import type { FileBody } from '../../base/aws/sign.ts'
import { isUntrusted } from '../../base/aws/trust.ts'
import { textAt, tryParseXml } from '../../base/aws/xml.ts'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { timeLimitMs } from '../../base/time-limit.ts'

/** S3 accepts up to 10,000 parts of at least 5 MiB, and at most 5 GB in one request. */
const usualPartBytes = 64 * 1024 ** 2
/** S3's error codes for a checksum mismatch. */
const damagedCodes = ['BadDigest', 'XAmzContentSHA256Mismatch']
/** S3 keeps no whole-object checksum for a multipart upload, and other servers may keep none at all. */
const checksumHeader = 'x-amz-meta-sha256'

export interface StoredObject {
  name: string
  modifiedMs: number
}

interface Checksum {
  /** Empty if the object has none. */
  sha256: string
  /** Otherwise it is only what the uploader claimed. */
  isFromServer: boolean
}

/** The objects under a bucket prefix. Every error is `backups-unavailable` or `backups-full`. */
export interface BucketObjects {
  readonly location: string
  /** @param after a name; the list begins after it */
  list(start: string, after?: string): Promise<StoredObject[]>
  /** Undefined if there is no such object. */
  text(name: string): Promise<string | undefined>
  /** False if there is no such object. */
  download(name: string, file: string, sizeBytes: number): Promise<boolean>
  /** Undefined if there is no such object. */
  checksum(name: string): Promise<Checksum | undefined>
  /** Never replaces an object. `damaged`: the file does not match its checksum. */
  create(name: string, body: string | FileBody): Promise<'created' | 'exists' | 'damaged'>
  /** With versioning or Object Lock, this only adds a delete marker. @throws DeletionDeniedError */
  remove(name: string): Promise<void>
}

/** The credentials are valid, but a policy does not allow DeleteObject. */
export class DeletionDeniedError extends HoldfastError {}

/** `md5` is in Base64. A bucket with Object Lock rejects an upload without it or another checksum. */
type Digests = Record<'sha256' | 'md5', string>
type Part = FileBody & Digests

type Request = Omit<Parameters<AwsClient>[0], 'service' | 'path'>

/** @param isAws other servers may reject or ignore conditional writes and S3's checksums, so they get neither */
export function bucketObjects(
  { bucket, prefix, ...aws }: BucketOptions,
  { isAws = true, partBytes = usualPartBytes } = {},
): BucketObjects {
  const folder = prefix ? `${prefix}/` : ''
  const location = `s3://${bucket}/${prefix}`.replace(/\/$/, '')
  const client = bucketClient(aws)
  const onlyNew: Record<string, string> = isAws ? { 'if-none-match': '*' } : {}

  const unavailable = (reason: string, cause?: unknown) =>
    new HoldfastError('backups-unavailable', `The backups in ${location} cannot be used: ${reason}`, {
      remedy: isUntrusted(cause)
        ? 'Add its root CA to `backups.ca` or to the system trust store. `restore` and `backup verify` take it as --ca.'
        : 'Check that the server is running, the bucket exists, and you have access to it.',
      cause,
    })

  function refusal({ status, text }: AwsResponse): HoldfastError {
    const { code, message } = awsError(text)
    const reason = `S3 returned ${[status, code, message].filter(Boolean).join(' ')}`
    if (status !== 507 && !/quota|no space/i.test(code + message)) return unavailable(reason)
    return new HoldfastError('backups-full', `Not enough space for a backup in ${location}: ${reason}`, {
      remedy:
        'Free some space there, or shorten spec.backups.retention and remove old backups with `holdfast backup delete`.',
    })
  }

  async function ask(
    name: string,
    request: Request,
    accepted: readonly (number | string)[] = [200],
    timeoutMs?: number,
  ): Promise<AwsResponse> {
    const path = name ? `/${bucket}/${folder}${name}` : `/${bucket}`
    const answer = await client({ service: 's3', path, ...request }, timeoutMs).catch((error: unknown) => {
      throw error instanceof HoldfastError ? error : unavailable(messageOf(error), error)
    })
    if (accepted.includes(answer.status) || accepted.includes(awsError(answer.text).code)) return answer
    throw refusal(answer)
  }

  async function checksum(name: string): Promise<Checksum | undefined> {
    const wanted: Record<string, string> = isAws ? { 'x-amz-checksum-mode': 'ENABLED' } : {}
    const { status, headers } = await ask(name, { method: 'HEAD', headers: wanted }, [200, 404])
    if (status === 404) return undefined
    const own = String(headers['x-amz-checksum-sha256'] ?? '')
    if (/^[\w+/]{43}=$/.test(own))
      return { sha256: Buffer.from(own, 'base64').toString('hex'), isFromServer: true }
    return { sha256: String(headers[checksumHeader] ?? ''), isFromServer: false }
  }

  async function putWhole(
    name: string,
    body: string | FileBody,
    { sha256, md5 }: Digests,
  ): Promise<AwsResponse> {
    const checked: Record<string, string> = isAws
      ? {
          'x-amz-sdk-checksum-algorithm': 'SHA256',
          'x-amz-checksum-sha256': Buffer.from(sha256, 'hex').toString('base64'),
        }
      : { [checksumHeader]: sha256, 'content-md5': md5 }
    const request = { method: 'PUT', headers: { ...onlyNew, ...checked }, body } as const
    // This finds the bucket's region. In the wrong one, S3 may close the connection in the middle of a large body.
    if (isAws && typeof body !== 'string') await ask(name, { method: 'HEAD' }, [200, 403, 404])
    const timeoutMs = typeof body === 'string' ? undefined : timeLimitMs(body.sizeBytes)
    return ask(name, request, [200, 412, ...damagedCodes], timeoutMs)
  }

  /** The server verifies each part. */
  async function putParts(name: string, parts: readonly Part[], sha256: string): Promise<AwsResponse> {
    const headers = { [checksumHeader]: sha256 }
    const begun = await ask(name, { method: 'POST', query: { uploads: '' }, headers })
    const result = tryParseXml(begun.text)
    const uploadId = result && textAt(result, 'InitiateMultipartUploadResult/UploadId')
    if (!uploadId) throw unavailable('the server did not start a multipart upload')
    const limitMs = timeLimitMs(partBytes)
    const abort = () => ask(name, { method: 'DELETE', query: { uploadId } }, [204, 404]).catch(() => {})
    try {
      const listed: string[] = []
      for (const [index, body] of parts.entries()) {
        const query = { partNumber: String(index + 1), uploadId }
        const { etag } = (
          await ask(
            name,
            { method: 'PUT', query, body, headers: { 'content-md5': body.md5 } },
            [200],
            limitMs,
          )
        ).headers
        listed.push(`<Part><PartNumber>${query.partNumber}</PartNumber><ETag>${etag}</ETag></Part>`)
      }
      const body = `<CompleteMultipartUpload>${listed.join('')}</CompleteMultipartUpload>`
      const request = { method: 'POST', query: { uploadId }, headers: onlyNew, body } as const
      const answer = await ask(name, request, [200, 412, 'NoSuchUpload'], limitMs)
      // S3 sends its status before it has assembled the parts.
      if (answer.status === 200 && awsError(answer.text).code) throw refusal(answer)
      if (answer.status === 412) await abort()
      return answer
    } catch (error) {
      await abort()
      throw error
    }
  }

  return {
    location,
    checksum,
    async list(start, after) {
      const found: StoredObject[] = []
      for (let from: object | undefined = after ? { 'start-after': folder + after } : {}; from; ) {
        const query = { 'list-type': '2', prefix: folder + start, ...from }
        const page = tryParseListing((await ask('', { method: 'GET', query })).text)
        if (!page) throw unavailable(notAListing)
        for (const object of page.objects) {
          const modifiedMs = Date.parse(textAt(object, 'LastModified'))
          found.push({ name: textAt(object, 'Key').slice(folder.length), modifiedMs })
        }
        from = page.token ? { 'continuation-token': page.token } : undefined
      }
      return found
    },
    async text(name) {
      const { status, text } = await ask(name, { method: 'GET' }, [200, 404])
      return status === 200 ? text : undefined
    },
    download: async (name, toFile, sizeBytes) =>
      (await ask(name, { method: 'GET', toFile }, [200, 404], timeLimitMs(sizeBytes))).status === 200,
    async create(name, body) {
      if (!isAws && (await checksum(name)) !== undefined) return 'exists'
      const { parts, sha256, md5 } =
        typeof body === 'string'
          ? { parts: [], sha256: hash('sha256', body), md5: hash('md5', body, 'base64') }
          : await split(body, partBytes)
      if (typeof body !== 'string' && sha256 !== body.sha256) return 'damaged'
      const answer = await (parts.length > 1
        ? putParts(name, parts, sha256)
        : putWhole(name, body, { sha256, md5 }))
      if (answer.status === 200) return 'created'
      // An earlier attempt may have succeeded even though its response was lost.
      if (answer.repeated && (await checksum(name))?.sha256 === sha256) return 'created'
      if (answer.status === 404) throw refusal(answer)
      return answer.status === 412 ? 'exists' : 'damaged'
    },
    async remove(name) {
      const answer = await ask(name, { method: 'DELETE' }, [200, 204, 403, 404, 409])
      if (![403, 409].includes(answer.status)) return
      // Each provider has its own code for a locked object, so every code counts except credential errors.
      const { code } = awsError(answer.text)
      if (/Signature|Token|AccessKey|Skewed/.test(code)) throw refusal(answer)
      throw new DeletionDeniedError('backups-unavailable', `${location} denies deletion (${code})`, {
        remedy: 'Use credentials that allow s3:DeleteObject.',
      })
    },
  }
}

/** Reads the file once, for the checksums of its parts and of the whole. */
async function split({ file, sizeBytes }: FileBody, partBytes: number): Promise<Digests & { parts: Part[] }> {
  const whole = digests()
  const parts: Part[] = []
  for (let start = 0; start < sizeBytes; start += partBytes) {
    const length = Math.min(partBytes, sizeBytes - start)
    const part = digests()
    for await (const chunk of createReadStream(file, { start, end: start + length - 1 })) {
      part.update(chunk)
      whole.update(chunk)
    }
    parts.push({ file, start, sizeBytes: length, ...part.end() })
  }
  return { parts, ...whole.end() }
}

function digests(): { update(chunk: Buffer): void; end(): Digests } {
  const [sha256, md5] = [createHash('sha256'), createHash('md5')]
  return {
    update(chunk) {
      sha256.update(chunk)
      md5.update(chunk)
    },
    end: () => ({ sha256: sha256.digest('hex'), md5: md5.digest('base64') }),
  }
}
