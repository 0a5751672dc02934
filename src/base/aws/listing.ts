import { elementsAt, textAt, tryParseXml, type Xml } from './xml.ts'

/** One page of S3's answer to ListObjectsV2. */
export interface ListingPage {
  objects: Xml[]
  /** Asks for the next page. Empty on the last one. */
  token: string
}

export const notAListing = 'the server did not answer with a complete list of objects'

/**
 * Undefined for anything else, such as a proxy's page, so that it is never taken for an empty or shorter list. A server
 * that only knows the first version of ListObjects says that there is more, but has no token. Pure.
 */
export function tryParseListing(text: string): ListingPage | undefined {
  const result = tryParseXml(text)?.children.find(({ name }) => name === 'ListBucketResult')
  if (!result) return undefined
  const token = textAt(result, 'NextContinuationToken')
  if (textAt(result, 'IsTruncated') === 'true' && token === '') return undefined
  return { objects: elementsAt(result, 'Contents'), token }
}
