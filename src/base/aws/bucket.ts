import { type AwsClient, type AwsClientOptions, awsClient } from './client.ts'
import { elementsAt, textAt, tryParseXml, type Xml } from './xml.ts'

/** A folder in a bucket, and how to reach it. */
export interface BucketOptions extends Omit<AwsClientOptions, 'region'> {
  bucket: string
  /** Without slashes at the ends; may be empty. */
  prefix: string
  /** Where to ask first. S3 returns the bucket's region if this is wrong. */
  region?: string
}

/** Sends requests to the bucket's own region, which S3 names if it was asked in another one. */
export function bucketClient({
  region,
  ...aws
}: Omit<BucketOptions, 'bucket' | 'prefix'>): (
  request: Parameters<AwsClient>[0],
  timeoutMs?: number,
) => ReturnType<AwsClient> {
  let home = region ?? 'us-east-1'
  return async (request, timeoutMs) => {
    const options = { ...aws, ...(timeoutMs && { timeoutMs }) }
    // Another request may change `home` before this one is answered.
    const asked = home
    const answer = await awsClient({ ...options, region: asked })(request)
    const named = answer.headers['x-amz-bucket-region']
    if (answer.status < 300 || typeof named !== 'string' || named === asked) return answer
    home = named
    return awsClient({ ...options, region: named })(request)
  }
}

/** `s3://BUCKET/PREFIX`; undefined for other URLs. */
export function parseBucketUrl(url: string): Pick<BucketOptions, 'bucket' | 'prefix'> | undefined {
  const [, bucket, prefix = ''] = /^s3:\/\/([^/]+)\/?(.*?)\/*$/.exec(url) ?? []
  return bucket ? { bucket, prefix } : undefined
}

/** One page of S3's answer to ListObjectsV2. */
interface ListingPage {
  objects: Xml[]
  /** Asks for the next page. Empty on the last one. */
  token: string
}

export const notAListing = 'the server did not answer with a complete list of objects'

/**
 * Undefined for anything else, such as a proxy's page, so that it is never mistaken for an empty or shorter list. A
 * server that only knows the first version of ListObjects says that there is more, but has no token. Pure.
 */
export function tryParseListing(text: string): ListingPage | undefined {
  const result = tryParseXml(text)?.children.find(({ name }) => name === 'ListBucketResult')
  if (!result) return undefined
  const token = textAt(result, 'NextContinuationToken')
  if (textAt(result, 'IsTruncated') === 'true' && token === '') return undefined
  return { objects: elementsAt(result, 'Contents'), token }
}
