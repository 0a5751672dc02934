import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { partsOf } from '../../../src/base/exec/local.ts'
import { withPlainSnapshot } from '../../../src/operations/backups/secrets.ts'
import { createCluster } from '../../../src/operations/cluster/create.ts'
import { openCluster } from '../../../src/operations/operation.ts'
import {
  createSealingKey,
  decrypt,
  encrypt,
  parseKeyFile,
  publicHalfOf,
  writeKeyFile,
} from '../../../src/state/backups/age.ts'
import { backupFolder } from '../../../src/state/backups/folder.ts'
import { backupPrivateKey, backupPublicKey } from '../../../src/state/backups/operator-key.ts'
import { packSnapshot, unpackSnapshot } from '../../../src/state/backups/snapshot-file.ts'
import { ensureSecretsKeys } from '../../../src/state/pki/cluster-pki.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { declare, testOperation } from '../../operations/support.ts'
import { take } from './take.ts'

let bed: ReturnType<typeof testOperation>
const inHome = (...path: string[]) => join(bed.operation.home.dir, ...path)
const age = (key: string, file: string) =>
  execFileSync('age', ['--decrypt', '--identity', key, file], { maxBuffer: 2 ** 25 })
const unzstd = (input: Buffer) => execFileSync('zstd', ['--decompress'], { input, maxBuffer: 2 ** 25 })
const joined = async (parts: AsyncIterable<Buffer>) =>
  Buffer.concat(await Array.fromAsync(parts, (part) => Buffer.from(part)))

beforeEach(async () => {
  bed = testOperation()
  await createCluster(bed.operation, declare())
  await ensureSecretsKeys(bed.operation.store, 'try')
})
afterEach(() => bed.remove())

test('age and zstd open both files of a backup with the key in the home', async () => {
  const content = Buffer.concat([Buffer.from('a password'), randomBytes(200_000)])

  const { id, uuid } = await take(bed.operation, new Date(), content)

  const file = (ending: string) => inHome('backups/try', uuid, id + ending)
  expect(readFileSync(file('.db.zst.age')).includes('a password')).toBe(false)
  expect(unzstd(age(inHome('backup.key'), file('.db.zst.age'))).equals(content)).toBe(true)
  const { records } = JSON.parse(age(inHome('backup.key'), file('.state.age')).toString())
  expect(records['pki/private/secrets-keys.json']).toBe(
    (await bed.operation.store.get(keys.secretsKeys('try')))?.value,
  )
})

test('the key of an earlier release opens new backups, with age once it is converted', async () => {
  const pem = createSealingKey()
  await backupPublicKey(bed.operation.home, pem)
  writeFileSync(inHome('backup.key'), pem)
  const { id, uuid } = await take(bed.operation, new Date(), 'data')

  writeFileSync(inHome('converted'), await writeKeyFile(await backupPrivateKey(bed.operation.home)))

  expect(unzstd(age(inHome('converted'), inHome('backups/try', uuid, `${id}.db.zst.age`))).toString()).toBe(
    'data',
  )
})

test('the cluster opens its own snapshot without that key, and leaves no plain copy', async () => {
  const backup = await take(bed.operation, new Date(), 'data')
  rmSync(inHome('backup.key'))
  const source = backupFolder(bed.operation.home)

  const [file, text] = await withPlainSnapshot(
    bed.operation,
    await openCluster(bed.operation, 'try'),
    backup,
    { source },
    async (plain) => [plain, readFileSync(plain, 'utf8')],
  )

  expect(text).toBe('data')
  expect(() => readFileSync(file)).toThrow('ENOENT')
})

test('a key is read as people save it', async () => {
  const pem = createSealingKey()

  for (const text of [pem, await writeKeyFile(pem)])
    for (const saved of [
      text.replaceAll('\n', '\r\n'),
      `\uFEFF${text.trim()}`,
      Buffer.from(`\uFEFF${text}`, 'utf16le'),
      // PowerShell's `>>` appends UTF-16 to any file, and other shells append UTF-8.
      Buffer.concat([Buffer.from('# my keys\n'), Buffer.from(text, 'utf16le')]),
      Buffer.concat([Buffer.from('\uFEFF# my keys\r\n', 'utf16le'), Buffer.from(text)]),
    ])
      expect(await parseKeyFile(Buffer.from(saved))).toBe(pem)
  expect(await parseKeyFile(execFileSync('age-keygen', { stdio: 'pipe' }))).toBeDefined()
  expect(await parseKeyFile(Buffer.from((await writeKeyFile(pem)).slice(0, -3)))).toBeUndefined()
})

const chunk = 65_536

test.each([0, 1, chunk, chunk + 1, 16 * chunk, 300 * chunk - 1])(
  'age and Holdfast open each other’s files of %i bytes',
  async (size) => {
    const pem = createSealingKey()
    const content = randomBytes(size)
    const [key, plain, ours, theirs] = ['key', 'plain', 'ours', 'theirs'].map((name) => inHome(name))
    writeFileSync(key, await writeKeyFile(pem))
    writeFileSync(plain, content)

    writeFileSync(ours, await joined(encrypt([publicHalfOf(pem)], partsOf(plain))))
    execFileSync('age', ['--encrypt', '--identity', key, '--output', theirs, plain])

    expect(age(key, ours).equals(content)).toBe(true)
    expect((await joined(decrypt(pem, theirs))).equals(content)).toBe(true)
  },
)

test('a file that was cut at a chunk, extended or changed does not open', async () => {
  const pem = createSealingKey()
  const [plain, file] = [inHome('plain'), inHome('file')]
  writeFileSync(plain, randomBytes(2 * chunk))
  const whole = await joined(encrypt([publicHalfOf(pem)], partsOf(plain)))
  const changed = Buffer.from(whole)
  changed[chunk] ^= 1

  for (const damaged of [
    whole.subarray(0, -(chunk + 16)),
    whole.subarray(0, -2 * (chunk + 16)),
    Buffer.concat([whole, Buffer.alloc(1)]),
    changed,
    Buffer.from('text'),
  ]) {
    writeFileSync(file, damaged)
    await expect(joined(decrypt(pem, file))).rejects.toThrow()
  }
})

async function packed(content: Buffer) {
  const pem = createSealingKey()
  const [plain, file, copy] = ['plain', 'file', 'copy'].map((name) => inHome(name))
  writeFileSync(plain, content)
  const { stored } = await packSnapshot([publicHalfOf(pem)], partsOf(plain), file)
  const encrypted = { sha256: stored, sizeBytes: statSync(file).size, compression: 'zstd' } as const
  const unpack = (sizeBytes = content.length) => unpackSnapshot(pem, { encrypted, sizeBytes }, file, copy)
  return { pem, file, copy, encrypted, unpack }
}

test('a snapshot that is larger than the read buffer is stored smaller, and comes back whole', async () => {
  const pages = Array.from({ length: 2_000 }, () => Buffer.concat([randomBytes(800), Buffer.alloc(3_296)]))
  const { copy, encrypted, unpack } = await packed(Buffer.concat(pages))

  await unpack()

  expect(readFileSync(copy).equals(Buffer.concat(pages))).toBe(true)
  expect(encrypted.sizeBytes).toBeLessThan(0.25 * statSync(copy).size)
})

test('a snapshot never grows beyond its recorded size', async () => {
  const { copy, unpack } = await packed(Buffer.alloc(30e6))

  await expect(unpack(1e6)).rejects.toThrow('recorded 1000000 bytes')

  expect(statSync(copy).size).toBeLessThanOrEqual(1e6)
})

test('a compressed stream that was cut or changed before its encryption does not open', async () => {
  const { pem, file, unpack } = await packed(randomBytes(3e6))
  const whole = await joined(decrypt(pem, file))
  const changed = Buffer.from(whole)
  changed[2e6] ^= 1

  for (const damaged of [whole.subarray(0, 2e6), changed, Buffer.from('text')]) {
    writeFileSync(file, await joined(encrypt([publicHalfOf(pem)], Readable.from([damaged]))))
    await expect(unpack()).rejects.toThrow()
  }
})

test('a snapshot whose source fails is not taken for complete', async () => {
  async function* cutOff() {
    yield randomBytes(2e6)
    throw new Error('connection lost')
  }

  const packing = packSnapshot([publicHalfOf(createSealingKey())], cutOff(), inHome('file'))

  await expect(packing).rejects.toThrow('connection lost')
})
