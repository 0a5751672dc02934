import { HoldfastError, messageOf } from '../common/errors.ts'
import type { BucketOptions } from './bucket.ts'
import type { Credentials } from './sign.ts'

/**
 * Connects to AWS with the credentials that the AWS command line would find. `AWS_ENDPOINT_URL` selects a compatible
 * endpoint.
 */
export function operatorAws(): Pick<BucketOptions, 'credentials' | 'endpoint' | 'region'> {
  let provide: (() => Promise<Credentials>) | undefined
  return {
    endpoint: process.env['AWS_ENDPOINT_URL'],
    region: process.env['AWS_REGION'] || process.env['AWS_DEFAULT_REGION'] || undefined,
    async credentials() {
      provide ??= (await import('@aws-sdk/credential-provider-node')).defaultProvider()
      return provide().catch((error: unknown) => {
        throw new HoldfastError(
          'aws-credentials-missing',
          `There are no credentials for AWS: ${messageOf(error)}`,
          {
            remedy: 'Set AWS_PROFILE, or run `aws configure` or `aws sso login`.',
            exitCode: 2,
            cause: error,
          },
        )
      })
    },
  }
}
