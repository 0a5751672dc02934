import { hash } from 'node:crypto'
import { mkdtemp, rm, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { type BucketOptions, bucketClient } from '../aws/bucket.ts'
import { type AwsAnswer, type AwsClient, awsError } from '../aws/client.ts'
import type { FileBody } from '../aws/sign.ts'
import { elementsAt, parseXml, textAt } from '../aws/xml.ts'
import { HoldfastError, messageOf } from '../common/errors.ts'
import { parseJson } from '../common/format.ts'
import { sha256OfFile } from '../hosts/local.ts'
import { ETCD_NAMES } from '../spec/types.ts'
import {
  type Backup,
  backupId,
  byAge,
  failOnNewer,
  ignoreNewer,
  type OnNewer,
  parseListed,
  writeBackup,
} from './backup.ts'
import { datedByName, expiredBackups, seriesOf } from './retention.ts'
import { removableBackups } from './state.ts'
import { type BackupStore, backupExists, type NeededBackups, refuseDamaged } from './store.ts'

/** S3 takes 5 GB at once. */
const transferTimeoutMs = 20 * 60_000
const requestsAtOnce = 32
/** Of each etcd, for a caller who needs the recent ones. Once expired backups are removed, there are about 40. */
const mostRead = 100
/** By one call of `prune`. Masters take 8 backups an hour. */
const mostRemoved = 200
/** S3's answers if the content does not have the checksum that was sent with it. */
const damagedCodes = ['BadDigest', 'XAmzContentSHA256Mismatch']
/** After this time, an incomplete backup has been abandoned. */
const abandonedMs = 24 * 3_600_000

/** Where a cluster's backups are in the state store's bucket. The store itself uses no names that begin with a dot. */
export const backupPrefix = (prefix: string, cluster: string): string => `${rootIn(prefix)}/${cluster}/`

const rootIn = (prefix: string): string => `${prefix ? `${prefix}/` : ''}.holdfast/backups`

interface StoredObject {
  /** Without the cluster's prefix: `UUID/ID.json`. */
  name: string
  modifiedMs: number
}

/**
 * Backups next to the state store in an S3 bucket, with the same files as a folder has. Objects are never
 * replaced. S3 verifies checksums when it receives an object and keeps them.
 * @param scratch a folder for snapshots that are in use
 */
export function backupBucket({ bucket, prefix, ...aws }: BucketOptions, scratch: string): BackupStore {
  const location = `s3://${bucket}/${rootIn(prefix)}`
  const client = bucketClient(aws)
  const transfer = bucketClient({ ...aws, timeoutMs: transferTimeoutMs })
  /** Records never change, so each is read once. */
  const known = new Map<string, unknown>()
  const keyOf = ({ cluster, uuid, id }: Backup, ending: string): string =>
    `${backupPrefix(prefix, cluster)}${uuid}/${id}${ending}`

  const unavailable = (reason: string, cause?: unknown) =>
    new HoldfastError('backups-unavailable', `The backups in ${location} cannot be used: ${reason}`, {
      remedy: 'Check that the bucket exists and that you may use it.',
      cause,
    })

  async function ask(
    key: string,
    request: Omit<Parameters<AwsClient>[0], 'service' | 'path'>,
    accepted: readonly (number | string)[] = [200],
    by = client,
  ): Promise<AwsAnswer> {
    const path = key ? `/${bucket}/${key}` : `/${bucket}`
    const answer = await by({ service: 's3', path, ...request }).catch((error: unknown) => {
      throw error instanceof HoldfastError ? error : unavailable(messageOf(error), error)
    })
    const { code, message } = awsError(answer.text)
    if (accepted.includes(answer.status) || accepted.includes(code)) return answer
    throw unavailable(`S3 answered ${[answer.status, code, message].filter(Boolean).join(' ')}`)
  }

  /** @param within, after parts of names without the cluster's prefix */
  async function objectsOf(cluster: string, within = '', after = ''): Promise<StoredObject[]> {
    const start = backupPrefix(prefix, cluster)
    const found: StoredObject[] = []
    let token = ''
    do {
      const from: Record<string, string> = token
        ? { 'continuation-token': token }
        : after
          ? { 'start-after': start + after }
          : {}
      const query = { 'list-type': '2', prefix: start + within, ...from }
      const { text } = await ask('', { method: 'GET', query })
      const page = parseXml(text)
      for (const object of elementsAt(page, 'ListBucketResult/Contents')) {
        const modifiedMs = Date.parse(textAt(object, 'LastModified'))
        found.push({ name: textAt(object, 'Key').slice(start.length), modifiedMs })
      }
      token = textAt(page, 'ListBucketResult/NextContinuationToken')
    } while (token)
    return found
  }

  async function neededObjects(cluster: string, needed: NeededBackups | undefined): Promise<StoredObject[]> {
    if (!needed) return objectsOf(cluster)
    if ('id' in needed)
      return (await objectsOf(cluster)).filter(({ name }) => name.endsWith(`/${needed.id}.json`))
    const { uuid, since } = needed
    const lists = ETCD_NAMES.map((etcd) =>
      objectsOf(cluster, `${uuid}/${etcd}-`, since ? `${uuid}/${backupId(etcd, since)}` : ''),
    )
    return (await Promise.all(lists)).flatMap((objects) =>
      objects.filter(({ name }) => name.endsWith('.json')).slice(-mostRead),
    )
  }

  async function read(cluster: string, name: string, onNewer: OnNewer): Promise<Backup | undefined> {
    const key = backupPrefix(prefix, cluster) + name
    if (!known.has(key)) {
      const { status, text } = await ask(key, { method: 'GET' }, [200, 404])
      known.set(key, status === 200 ? parseJson(text) : undefined)
    }
    const backup = parseListed(
      cluster,
      basename(name, '.json'),
      known.get(key),
      `s3://${bucket}/${key}`,
      onNewer,
    )
    return backup && name === `${backup.uuid}/${backup.id}.json` ? backup : undefined
  }

  async function backupsIn(
    cluster: string,
    objects: readonly Pick<StoredObject, 'name'>[],
    onNewer: OnNewer,
  ): Promise<Backup[]> {
    const records = objects.filter(({ name }) => name.endsWith('.json'))
    const found = await inBatches(records, ({ name }) => read(cluster, name, onNewer))
    return found.flatMap((backup) => backup ?? []).sort(byAge)
  }

  /** S3's own checksum of an object, hexadecimal; undefined if there is no such object, empty if it has none. */
  async function checksumOf(key: string): Promise<string | undefined> {
    const headers = { 'x-amz-checksum-mode': 'ENABLED' }
    const answer = await ask(key, { method: 'HEAD', headers }, [200, 404])
    if (answer.status === 404) return undefined
    return Buffer.from(String(answer.headers['x-amz-checksum-sha256'] ?? ''), 'base64').toString('hex')
  }

  async function create(backup: Backup, ending: string, body: string | FileBody): Promise<void> {
    const key = keyOf(backup, ending)
    const sha256 = typeof body === 'string' ? hash('sha256', body) : body.sha256
    const headers = {
      'if-none-match': '*',
      'x-amz-sdk-checksum-algorithm': 'SHA256',
      'x-amz-checksum-sha256': Buffer.from(sha256, 'hex').toString('base64'),
    }
    const expected = [200, 412, ...damagedCodes]
    const { status, repeated } = await ask(key, { method: 'PUT', headers, body }, expected, transfer)
    if (status === 200) return
    if (status !== 412) refuseDamaged(backup, 'another one', `s3://${bucket}/${key}`)
    // An earlier attempt without an answer may have succeeded.
    if (!repeated || (await checksumOf(key)) !== sha256) throw backupExists(backup)
  }

  const withSnapshot: BackupStore['withSnapshot'] = async (backup, use) => {
    const folder = await mkdtemp(join(scratch, 'backup-'))
    const file = join(folder, `${backup.id}.db`)
    const key = keyOf(backup, '.db')
    try {
      const { status } = await ask(key, { method: 'GET', toFile: file }, [200, 404], transfer)
      refuseDamaged(backup, status === 200 ? await sha256OfFile(file) : undefined, `s3://${bucket}/${key}`)
      return await use(file)
    } finally {
      await rm(folder, { recursive: true, force: true })
    }
  }

  /**
   * Each record costs a request, and months of backups may have piled up. So their names choose some that have probably
   * expired, and those that make them expire. A backup that expires among these also expires among all.
   */
  async function worthReading(cluster: string, objects: readonly StoredObject[]): Promise<Backup[]> {
    const named = objects.flatMap(({ name }) => {
      const dated = datedByName(cluster, name)
      return dated ? [{ ...dated, name }] : []
    })
    const expired = new Set(expiredBackups(named, Date.now()))
    const oldestFirst = [...expired].sort(byAge).reverse()
    const automatic: Backup[] = []
    while (oldestFirst.length > 0 && automatic.length < mostRemoved) {
      const some = await backupsIn(
        cluster,
        oldestFirst.splice(0, mostRemoved - automatic.length),
        ignoreNewer,
      )
      automatic.push(...some.filter(({ manual }) => !manual))
    }
    const series = new Set(automatic.map(seriesOf))
    const staying = named.filter((one) => !expired.has(one) && series.has(seriesOf(one)))
    return [...automatic, ...(await backupsIn(cluster, staying, ignoreNewer))]
  }

  async function stateOf(backup: Backup): Promise<string | undefined> {
    const { status, text } = await ask(keyOf(backup, '.state'), { method: 'GET' }, [200, 404])
    return status === 200 ? text : undefined
  }

  return {
    location,
    list: async (cluster, onNewer = failOnNewer, needed) =>
      backupsIn(cluster, await neededObjects(cluster, needed), onNewer),
    async add(backup, file, state) {
      await create(backup, '.db', { file, sha256: backup.sha256, sizeBytes: (await stat(file)).size })
      if (state !== undefined) await create(backup, '.state', state)
      // The backup exists once this is written.
      await create(backup, '.json', writeBackup(backup))
    },
    async prune(cluster) {
      const objects = await objectsOf(cluster)
      const names = new Set(objects.map(({ name }) => name))
      const removable = await removableBackups(await worthReading(cluster, objects), stateOf)
      const expired = removable.map(({ uuid, id }) => `${uuid}/${id}`)
      // A machine may have died before it finished a backup. Files of other kinds may belong to a newer release.
      const abandoned = objects.filter(
        ({ name, modifiedMs }) =>
          /\dz\.(db|state)$/.test(name) &&
          !names.has(name.replace(/\.\w+$/, '.json')) &&
          Date.now() - modifiedMs > abandonedMs,
      )
      const remove = (name: string) =>
        ask(backupPrefix(prefix, cluster) + name, { method: 'DELETE' }, [200, 204, 404])
      await inBatches(expired, async (name) => {
        for (const ending of ['.json', '.state', '.db']) await remove(name + ending)
      })
      await inBatches(abandoned, ({ name }) => remove(name))
    },
    async verify(backup) {
      const found = await checksumOf(keyOf(backup, '.db'))
      // It was copied here by another program.
      if (found === '') return withSnapshot(backup, async () => {})
      refuseDamaged(backup, found, `s3://${bucket}/${keyOf(backup, '.db')}`)
    },
    withSnapshot,
    state: stateOf,
  }
}

/** Few enough at once for one connection pool. */
async function inBatches<T, R>(items: readonly T[], action: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = []
  for (let start = 0; start < items.length; start += requestsAtOnce)
    results.push(...(await Promise.all(items.slice(start, start + requestsAtOnce).map(action))))
  return results
}
