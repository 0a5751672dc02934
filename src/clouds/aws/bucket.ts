import { stat } from 'node:fs/promises'
import { type AwsClient, awsError } from '../../aws/client.ts'
import { awsEndpoint } from '../../aws/endpoints.ts'
import type { AwsRequest } from '../../aws/sign.ts'
import { elementsAt, parseXml } from '../../aws/xml.ts'
import { HoldfastError } from '../../common/errors.ts'
import type { StorePlace } from './stack/roles.ts'
import { assetKey } from './user-data.ts'

export interface Program {
  path: string
  /** Hexadecimal. */
  sha256: string
}

/** The other objects in the state store's bucket: downloads for machines, and templates. */
export interface BucketFiles {
  /** By SHA-256, or by the name of an archive. */
  has(name: string): Promise<boolean>
  upload(program: Program): Promise<void>
  /** Says which archive machines of a Kubernetes version unpack. */
  nameArchive(name: string, sha256: string): Promise<void>
  /** Returns the URL that CloudFormation reads it from. */
  uploadTemplate(cluster: string, text: string): Promise<string>
}

export function bucketFiles(client: AwsClient, region: string, { bucket, prefix }: StorePlace): BucketFiles {
  async function put(key: string, body: AwsRequest['body']): Promise<void> {
    const { status, text } = await client({ service: 's3', method: 'PUT', path: `/${bucket}/${key}`, body })
    if (status === 200) return
    const { code, message } = awsError(text)
    throw new HoldfastError(
      'aws-refused',
      `s3://${bucket}/${key} cannot be written: ${code || status} ${message}`,
      {
        remedy: 'Check that the bucket exists and that you may write to it.',
      },
    )
  }

  return {
    async has(name) {
      const query = { 'list-type': '2', prefix: assetKey(prefix, name) }
      const { status, text } = await client({ service: 's3', method: 'GET', path: `/${bucket}`, query })
      return status === 200 && elementsAt(parseXml(text), 'ListBucketResult/Contents').length > 0
    },
    upload: async ({ sha256, path }) =>
      put(assetKey(prefix, sha256), { file: path, sha256, sizeBytes: (await stat(path)).size }),
    nameArchive: (name, sha256) => put(assetKey(prefix, name), sha256),
    async uploadTemplate(cluster, text) {
      const key = `${prefix ? `${prefix}/` : ''}.holdfast/templates/${cluster}.json`
      await put(key, text)
      return `${awsEndpoint('s3', region)}/${bucket}/${key}`
    },
  }
}
