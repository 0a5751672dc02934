import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { bytesField, numberField } from '../../../src/kube/etcd/protobuf.ts'
import { commitWholeLog, crc32c, readLogEnd, readLogOwner } from '../../../src/kube/etcd/wal.ts'
import { mutationsOf, resultOf } from '../../mutations.ts'

/** What etcd 3.7 wrote for its start and three writes, without the zeros that follow. */
const log = Buffer.from(readFileSync(new URL('./testdata/wal.base64', import.meta.url), 'utf8'), 'base64')
const end = { term: 2, index: 7 }

const dataDir = mkdtempSync(join(tmpdir(), 'wal-'))
const file = join(dataDir, 'member/wal/0000000000000000-0000000000000000.wal')
mkdirSync(join(dataDir, 'member/wal'), { recursive: true })
afterAll(() => rmSync(dataDir, { recursive: true }))

const store = (bytes: Buffer): void => writeFileSync(file, Buffer.concat([bytes, Buffer.alloc(2048)]))

test('the log names its cluster and its member', async () => {
  store(log)

  expect(await readLogOwner(dataDir)).toEqual({ clusterId: '5be133fe157df272', memberId: 'd806010907667a79' })
  expect(await readLogOwner(join(dataDir, 'missing'))).toBeUndefined()
})

test('a damaged log never ends later, and committing it keeps its end or is refused', async () => {
  store(log)
  expect(await readLogEnd(dataDir)).toEqual(end)

  for (const damaged of mutationsOf(log, 150)) {
    store(damaged)
    const found = await readLogEnd(dataDir)
    await resultOf(() => commitWholeLog(dataDir), /is corrupt at byte/)

    expect(found?.index ?? 0).toBeLessThanOrEqual(end.index)
    expect(found?.term ?? 0).toBeLessThanOrEqual(end.term)
    expect(await readLogEnd(dataDir)).toEqual(found)
  }
})

test('damage in the middle is refused, because cutting the log there would lose writes', async () => {
  const damaged = Buffer.from(log)
  damaged.write('X', log.indexOf('second'))
  store(damaged)
  const before = readFileSync(file)

  await expect(commitWholeLog(dataDir)).rejects.toMatchObject({ code: 'etcd-copy-broken' })

  expect(readFileSync(file)).toEqual(before)
})

test('a state with the type of an entry does not make a log the most advanced one', async () => {
  const [state, entry] = ['080310', '080210'].map((hex) => Buffer.from(hex, 'hex'))
  const damaged = Buffer.from(log)
  damaged.set(entry, log.lastIndexOf(state))
  store(damaged)

  expect((await readLogEnd(dataDir))?.term).toBe(end.term)
})

test('a last record that was only partly written is left out', async () => {
  store(log.subarray(0, log.indexOf('third')))

  await commitWholeLog(dataDir)

  expect(await readLogEnd(dataDir)).toEqual({ ...end, index: end.index - 1 })
})

test('a partly written record is removed although everything before it is committed', async () => {
  const partial = Buffer.alloc(24)
  partial.writeUInt32LE(16)
  partial.write('080210ff', 8, 'hex')
  store(log)
  await commitWholeLog(dataDir)
  const committed = readFileSync(file)
  store(Buffer.concat([committed, partial]))

  await commitWholeLog(dataDir)

  expect(readFileSync(file)).toEqual(committed)
})

test('a power cut that leaves out any sector, or cuts the file anywhere, is never refused', async () => {
  const sectors = Array.from({ length: Math.ceil(log.length / 512) }, (_, index) => index * 512)
  const withHoles = sectors.map((at) => Buffer.from(log).fill(0, at, Math.min(at + 512, log.length)))
  const lengths = Array.from({ length: 40 }, (_, index) => log.length - 7 * index)

  for (const torn of [...withHoles, ...lengths.map((length) => log.subarray(0, length))]) {
    store(torn)
    await expect(commitWholeLog(dataDir)).resolves.toBeUndefined()
  }
})

test('an unreadable directory is not mistaken for one without a log', async () => {
  const looping = join(dataDir, 'looping')
  symlinkSync(looping, looping)
  store(log)

  await expect(readLogEnd(looping)).rejects.toMatchObject({ code: 'etcd-copy-broken' })
  expect(await readLogEnd(join(dataDir, 'missing'))).toBeUndefined()
  expect(await readLogEnd(file)).toBeUndefined()
})

test('a record of one endless number is abandoned immediately', async () => {
  const head = Buffer.alloc(8)
  head.writeUInt32LE(2 ** 22)
  store(Buffer.concat([log, head, Buffer.alloc(2 ** 22, 0xff)]))

  expect(await readLogEnd(dataDir)).toEqual(end)
})

test('records of several megabytes are read to their end, even if they hold only zeros', async () => {
  const records = []
  for (let [index, checksum] = [1, 0]; index <= 3; index++) {
    const data = Buffer.concat([numberField(2, 4), numberField(3, index), bytesField(4, Buffer.alloc(2.5e6))])
    checksum = crc32c(data, checksum)
    const record = Buffer.concat([numberField(1, 2), numberField(2, checksum), bytesField(3, data)])
    const head = Buffer.alloc(8)
    head.writeUInt32LE(record.length)
    records.push(head, record)
  }

  store(Buffer.concat([...records, Buffer.alloc(5e6)]))

  expect(await readLogEnd(dataDir)).toEqual({ term: 4, index: 3 })
})
