import { HoldfastError, tryCall } from '../../base/errors.ts'
import type { StateStore } from './store.ts'

/**
 * Opens the store given by `--state` or HOLDFAST_STATE_STORE. Nothing is created or read yet; `checkWritable` verifies
 * that it can be used.
 * @throws HoldfastError `store-url-invalid`.
 */
export async function openStore(url: string): Promise<StateStore> {
  const parsed = tryCall(() => new URL(url))
  if (!parsed) throw badUrl(url, 'it is not a URL')
  if (parsed.protocol === 's3:') return openBucket(url, parsed)
  if (parsed.protocol !== 'file:') throw badUrl(url, `"${parsed.protocol}" is not supported`)
  if (parsed.host !== '') throw badUrl(url, `it has a host ("${parsed.host}"), so a "/" is missing`)
  if (parsed.search || parsed.hash) throw badUrl(url, 'it has a query or a fragment')
  if (parsed.pathname === '/' || parsed.pathname === '') throw badUrl(url, 'it specifies no directory')
  const { openFileStore } = await import('./file.ts')
  return openFileStore(parsed.href)
}

/** Finds credentials in the same places as the AWS CLI. */
async function openBucket(url: string, { host, pathname, search, hash }: URL): Promise<StateStore> {
  const prefix = pathname.replaceAll(/^\/+|\/+$/g, '')
  if (!/^[\w.-]{3,63}$/.test(host)) throw badUrl(url, 'it has no valid bucket name')
  if (search || hash || !/^[\w./-]*$/.test(prefix))
    throw badUrl(url, 'only letters, digits, ".", "_", "-" and "/" may follow the bucket')
  const [{ openS3Store }, { operatorAws }] = await Promise.all([
    import('./s3.ts'),
    import('../../base/aws/operator.ts'),
  ])
  const aws = operatorAws()
  const endpoint = process.env['AWS_ENDPOINT_URL_S3'] || aws.endpoint
  return openS3Store({ bucket: host, prefix, ...aws, endpoint, testsConditions: !!endpoint })
}

/**
 * Verifies with a write that the store can be used, before anything else is changed.
 * @throws StoreUnavailableError with the reason.
 */
export async function checkWritable(store: StateStore): Promise<void> {
  const key = 'probe/writable'
  await store.put(key, '')
  await store.delete(key)
}

const badUrl = (url: string, reason: string) =>
  new HoldfastError('store-url-invalid', `${JSON.stringify(url)} is not a valid state store: ${reason}`, {
    remedy: 'Use a directory or bucket: --state file:///var/lib/holdfast/store or --state s3://bucket/prefix',
  })
