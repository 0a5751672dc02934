import { execFile } from 'node:child_process'
import { existsSync, globSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { gunzipSync } from 'node:zlib'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { clouds } from '../../src/clouds/registry.ts'
import { setDestination } from '../../src/operations/backups/destination.ts'
import { backupsByName } from '../../src/operations/backups/store.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import type { Operation } from '../../src/operations/operation.ts'
import { backupProblems } from '../../src/spec/backups.ts'
import type { BackupsSpec } from '../../src/spec/types.ts'
import { writeCluster } from '../../src/spec/write.ts'
import { createSealingKey } from '../../src/state/backups/age.ts'
import { type Backup, filesOf } from '../../src/state/backups/backup.ts'
import { backupFolder } from '../../src/state/backups/folder.ts'
import { accessKeyVariables } from '../../src/state/backups/operator.ts'
import { keys } from '../../src/state/store/keys.ts'
import { restoringFormat, undoFormat } from '../../src/state/store/marks.ts'
import { openStore } from '../../src/state/store/open.ts'
import { declare, type TestOperation, testOperation } from '../operations/support.ts'
import { loopbackBucket } from '../state/backups/loopback-bucket.ts'
import { snapshotWith } from '../state/backups/snapshot.ts'
import { take } from '../state/backups/take.ts'
import { type TestCli, testCli } from './support.ts'

/** From `etcdctl snapshot save` 3.6.16. `etcdutl` reports revision 2 for the small one, and 8 for the large one. */
function snapshot(size: 'small' | 'large'): Buffer {
  const file = join(import.meta.dirname, `../state/backups/testdata/${size}.db.gz.base64`)
  return gunzipSync(Buffer.from(readFileSync(file, 'utf8'), 'base64'))
}

let bed: TestOperation
let operation: Operation
let cli: TestCli
let bucket: Awaited<ReturnType<typeof loopbackBucket>>
const { cluster } = declare()
const specWith = (backups: BackupsSpec) => ({ ...cluster, spec: { ...cluster.spec, backups } })
const own = () => backupFolder(operation.home).list('try')
const nameOf = (backup: Backup, file: keyof ReturnType<typeof filesOf>) =>
  `try/${backup.uuid}/${filesOf(backup)[file]}`
const backUp = (hoursAgo: number, change: Partial<Backup> = {}, content = snapshot('large')) =>
  take(operation, new Date(Date.now() - hoursAgo * 3_600_000), content, { revision: 8, ...change })
const keyFlags = () => ['--cluster', 'try', '--key', join(operation.home.dir, 'backup.key')]
const bucketFlags = () => ['s3://offsite', '--endpoint', bucket.spec.endpoint, ...keyFlags()]

async function use(backups: BackupsSpec): Promise<void> {
  await operation.store.put(keys.clusterSpec('try'), writeCluster(specWith(backups)))
  await setDestination(operation, 'try')
}

async function json(words: string[], env = {}) {
  const { code, out, err } = await cli.run([...words, '-o', 'json'], { env })
  return { code, err, ...JSON.parse(out) }
}

const verify = (...more: string[]) => json(['backup', 'verify', ...bucketFlags(), '--ca', 'ca.crt', ...more])

beforeEach(async () => {
  bed = testOperation()
  cli = testCli()
  bucket = await loopbackBucket()
  operation = { ...bed.operation, store: await openStore(bed.operation.home.storeUrl) }
  for (const name of accessKeyVariables) vi.stubEnv(name, 'test')
  vi.stubEnv('AWS_ENDPOINT_URL', bucket.spec.endpoint)
  vi.stubEnv('AWS_EC2_METADATA_DISABLED', 'true')
  writeFileSync(join(cli.cwd, 'ca.crt'), bucket.spec.ca)
  await createCluster(operation, declare())
})
afterEach(() => {
  vi.unstubAllEnvs()
  bed.remove()
  cli.remove()
})

describe('a private CA', () => {
  test('is trusted only where it is declared', async () => {
    await use(bucket.spec)

    await expect(use({ ...bucket.spec, ca: undefined })).rejects.toMatchObject({
      code: 'backups-unavailable',
      remedy: expect.stringContaining('backups.ca'),
    })
  })

  test('can be passed to restore', async () => {
    await use(bucket.spec)
    const { id } = await backUp(1, {}, snapshotWith())

    expect((await cli.run(['restore', ...bucketFlags(), '--ca', 'ca.crt'])).out).toContain(id)
  })

  test('can come from the system trust store', async () => {
    await use(bucket.spec)
    const { id } = await backUp(1)
    const main = join(import.meta.dirname, '../../src/cli/main.ts')

    const { stdout } = await promisify(execFile)(
      process.execPath,
      [main, 'backup', 'verify', ...bucketFlags()],
      {
        env: { ...process.env, SSL_CERT_FILE: join(cli.cwd, 'ca.crt'), HOLDFAST_HOME: '/dev/null/home' },
      },
    )

    expect(stdout).toContain(id)
  })

  test.each([
    { ca: '/etc/ca.crt' },
    { ca: '' },
    { ca: createSealingKey() },
    { endpoint: 'http://127.0.0.1' },
    { destination: '/mnt', endpoint: undefined },
  ])('is rejected if it cannot work: %#', (change) => {
    expect(backupProblems(specWith({ ...bucket.spec, ...change }), clouds.local)).toMatchObject([
      { path: 'cluster.spec.backups.ca' },
    ])
  })
})

describe('a bucket that denies deletion', () => {
  test.each(['AccessDenied', 'RetentionPolicyNotMet'])(
    'with %s receives backups and keeps them, while the local ones expire',
    async (code) => {
      bucket.refusals['DELETE'] = code
      await use({ ...bucket.spec, retention: { hourly: 1, daily: 0, weekly: 0 } })
      for (const hours of [9, 6, 3]) await backUp(hours)
      const backups = await backupsByName(operation, 'try')

      await backups.prune('try')

      expect(await own()).toHaveLength(1)
      expect(await backups.list('try')).toHaveLength(3)
      expect(bed.notes().join()).toContain('lifecycle')
    },
  )

  test.each([
    ['PUT', 'AccessDenied'],
    ['GET', 'AccessDenied'],
    ['DELETE', 'SignatureDoesNotMatch'],
  ])('is not confused with %s failing with %s', async (method, code) => {
    bucket.refusals[method] = code

    await expect(use(bucket.spec)).rejects.toThrow(code)
  })
})

describe('backup verify', () => {
  beforeEach(() => use(bucket.spec))

  test.each([
    ['small', 2],
    ['large', 8],
  ] as const)('opens the newest copy, a %s one, and leaves nothing behind', async (size, revision) => {
    bucket.objects.set(nameOf(await backUp(5), 'record'), Buffer.from('older damage'))
    const { id } = await backUp(1, { revision }, snapshot(size))
    const temporary = join(cli.cwd, 'tmp')
    mkdirSync(temporary)
    vi.stubEnv('TMPDIR', temporary)

    expect(await verify()).toMatchObject({
      code: 0,
      ok: true,
      backup: { id },
      ageSeconds: expect.closeTo(3600, -2),
    })
    expect(existsSync(cli.home)).toBe(false)
    expect(readdirSync(temporary)).toEqual([])
  })

  test('without credentials, it names the variables for the access key', async () => {
    await backUp(1)
    for (const name of [...accessKeyVariables, 'AWS_ACCESS_KEY_ID', 'AWS_PROFILE'])
      vi.stubEnv(name, undefined)
    for (const name of ['AWS_CONFIG_FILE', 'AWS_SHARED_CREDENTIALS_FILE'])
      vi.stubEnv(name, join(cli.cwd, 'missing'))

    expect(await verify()).toMatchObject({
      code: 2,
      error: {
        code: 'aws-credentials-missing',
        remedy: expect.stringContaining(accessKeyVariables.join(' and ')),
      },
    })
  })

  test('reads a directory', async () => {
    const { id } = await backUp(1)
    const from = (folder: string) => json(['backup', 'verify', folder, ...keyFlags()])

    expect(await from(backupFolder(operation.home).location)).toMatchObject({ code: 0, backup: { id } })
    expect(await from('unmounted')).toMatchObject({ code: 1, error: { code: 'backups-unavailable' } })
  })

  test('a future-dated backup does not satisfy --max-age', async () => {
    const future = await backUp(-48)
    expect(await verify('--max-age', '1h')).toMatchObject({ code: 2, error: { code: 'backup-not-found' } })
    await backUp(2)

    expect(await verify('--max-age', '1h')).toMatchObject({
      code: 3,
      ok: false,
      err: expect.stringContaining(future.id),
    })
    expect(await verify('--max-age', '3h')).toMatchObject({ code: 0, ok: true })
  })

  const edit = (change: object) => (bytes: Buffer) =>
    JSON.stringify({ ...JSON.parse(String(bytes)), ...change })
  const cut = (bytes: Buffer) => bytes.subarray(0, -60)
  test.each([
    ['snapshot', 'is truncated', cut],
    ['snapshot', 'is missing', () => undefined],
    ['state', 'is truncated', cut],
    ['state', 'is missing', () => undefined],
    ['record', 'is truncated', cut],
    ['record', 'is null', () => 'null'],
    ['record', 'has another ID', edit({ id: 'main-20200101t000000z' })],
    ['record', 'has another revision', edit({ revision: 9 })],
  ] as const)('fails if the newest %s %s', async (file, _, damage) => {
    await backUp(2)
    const name = nameOf(await backUp(1), file)
    const damaged = damage(bucket.objects.get(name) as Buffer)
    if (damaged) bucket.objects.set(name, Buffer.from(damaged))
    else bucket.objects.delete(name)

    expect(await verify()).toMatchObject({ code: 1, error: { code: 'backup-damaged' } })
  })

  test.each([Buffer.from('text'), snapshot('large').subarray(0, 9000), snapshot('large').fill(1, 8192)])(
    'fails if the checksums match, but the database is unreadable: %#',
    async (content) => {
      await backUp(1, {}, content)

      expect(await verify()).toMatchObject({ code: 1, error: { code: 'backup-damaged' } })
    },
  )

  test.each([
    ['--key', 'other.key', 'backup-key-wrong'],
    ['--key', 'ca.crt', 'backup-key-wrong'],
    ['--key', 'missing', 'backup-key-missing'],
    ['--ca', 'other.key', 'invalid-input'],
    ['--ca', 'missing', 'invalid-input'],
    ['--max-age', 'soon', 'invalid-input'],
  ])('rejects %s %s', async (flag, value, code) => {
    await backUp(1)
    writeFileSync(join(cli.cwd, 'other.key'), createSealingKey())

    expect(await verify(flag, value)).toMatchObject({ code: 2, error: { code } })
  })
})

describe('backup delete', () => {
  let manual: Backup
  const remove = (...words: string[]) =>
    json(['backup', 'delete', ...words], { HOLDFAST_HOME: operation.home.dir })
  const files = () => [...globSync('backups/*/*/*', { cwd: operation.home.dir }), ...bucket.objects.keys()]
  beforeEach(async () => {
    await use(bucket.spec)
    manual = await backUp(1, { manual: true })
  })

  test('deletes an automatic backup once the retention has been shortened, which alone deletes nothing', async () => {
    const [old] = [await backUp(6), await backUp(4)]
    expect(await remove(old.id, '--yes')).toMatchObject({ code: 2 })
    await use({ ...bucket.spec, retention: { hourly: 1, daily: 0, weekly: 0 } })
    await backUp(0.5)
    const before = files()

    await (await backupsByName(operation, 'try')).prune('try', old.uuid)
    expect(files()).toEqual(before)

    expect(await remove(old.id, '--yes')).toMatchObject({ code: 0 })
    expect(files()).toEqual(before.filter((name) => !name.includes(old.id)))
  })

  test('names the loss, and deletes every copy only with --yes', async () => {
    const other = await backUp(3)
    expect(await remove(manual.id)).toMatchObject({
      code: 0,
      err: expect.stringContaining(other.id),
      copies: [{ deleted: false }, { deleted: false }],
    })
    expect(files()).toHaveLength(12)

    expect(await remove(manual.id, '--yes')).toMatchObject({
      code: 0,
      copies: [{ deleted: true }, { deleted: true }],
    })

    expect(files()).toEqual(Array(6).fill(expect.stringContaining(other.id)))
  })

  test('reports a copy that the bucket keeps, and can be rerun', async () => {
    bucket.refusals['DELETE'] = 'AccessDenied'
    expect(await remove(manual.id, '--yes')).toMatchObject({
      code: 1,
      copies: [{ deleted: true }, { deleted: false, error: expect.any(String) }],
    })

    delete bucket.refusals['DELETE']

    expect(await remove(manual.id, '--yes')).toMatchObject({ code: 0 })
    expect(files()).toEqual([])
  })

  test('deletes nothing if the destination cannot be listed', async () => {
    bucket.refusals['GET'] = 'InvalidAccessKeyId'

    expect(await remove(manual.id, '--yes')).toMatchObject({ error: { code: 'backups-unavailable' } })
    expect(files()).toHaveLength(6)
  })

  test('refuses automatic and unknown backups', async () => {
    for (const id of [(await backUp(3)).id, 'latest', '', '../try', 'main-'])
      expect(await remove(id, '--yes')).toMatchObject({ code: 2 })
    expect(files()).toHaveLength(12)
  })

  test.each([
    [keys.restoring('try'), (backup: string) => restoringFormat.write({ backup })],
    [keys.undo('try'), (before: string) => undoFormat.write({ backup: 'other', before, generations: {} })],
  ])('keeps a backup that %s needs', async (key, record) => {
    await operation.store.put(key, record(manual.id))

    expect(await remove(manual.id, '--yes')).toMatchObject({ code: 2 })
    expect(files()).toHaveLength(6)
  })
})
