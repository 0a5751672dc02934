import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { readRevisions } from '../../src/kube/etcd/database.ts'
import { parseMessage } from '../../src/kube/etcd/protobuf.ts'
import { findDamage } from '../../src/kube/etcd/salvage/damage.ts'
import { salvage } from '../../src/kube/etcd/salvage/salvage.ts'
import { kubeadmKeys } from '../../src/kube/etcd/salvage/version.ts'
import { mutationsOf } from '../mutations.ts'
import {
  mixPages,
  pageSize,
  rootPageOf,
  seeded,
  usedLength,
  withoutStart,
  zeroPages,
} from './support/damage.ts'
import { etcdBinaries, freePort, killChild } from './support/etcd.ts'
import { eventually } from './support/wait.ts'

/** A real etcd gets an apiserver's requests. Its files are then damaged, and each salvage is compared with its content. */
const folder = mkdtempSync(join(tmpdir(), 'hf-salvage-'))
const logName = 'member/wal/0000000000000000-0000000000000000.wal'
const systemNamespace = '/registry/namespaces/kube-system'
const base64 = (text: string) => Buffer.from(text).toString('base64')
const seeds = Array.from({ length: Number(process.env.SEEDS ?? 4) }, (_, at) => at + 1)

let binaries: { etcd: string; etcdutl: string }
let etcd: ChildProcess | undefined
let url = ''
/** The files after each round of writes. */
const moments: { database: Buffer; log: Buffer }[] = []
let truth: Map<string, string>

async function call(path: string, body: object) {
  const response = await fetch(`${url}/v3/${path}`, { method: 'POST', body: JSON.stringify(body) })
  return response.json()
}

async function start(dataDir: string): Promise<void> {
  await killChild(etcd)
  url = `http://127.0.0.1:${await freePort()}`
  const urls = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`]
  const flags = [
    `--listen-peer-urls=http://127.0.0.1:${await freePort()}`,
    '--snapshot-count=700',
    '--unsafe-no-fsync',
    // Commits then do not depend on the machine's speed. bbolt still places pages differently in each run.
    ...['--backend-batch-interval=1h', '--backend-batch-limit=40', '--backend-bbolt-freelist-type=array'],
  ]
  etcd = spawn(binaries.etcd, [`--data-dir=${dataDir}`, ...urls, ...flags], { stdio: 'ignore' })
  await eventually('etcd serves', 60_000, async () =>
    expect(await call('kv/range', { key: 'eA==' })).toHaveProperty('header'),
  )
}

async function content(): Promise<Map<string, string>> {
  const { kvs } = await call('kv/range', { key: base64('\0'), range_end: base64('\0') })
  return new Map(kvs.map(({ key, value }) => [atob(key), atob(value)]))
}

function apiserver() {
  const [random, revisions, leases] = [seeded(1), new Map<string, number>(), [] as string[]]
  const pick = <T>(all: T[]): T => all[Math.floor(random() * all.length)]
  let count = 0
  const newValue = () => {
    const length = Math.floor(random() < 0.15 ? 3_000 + random() * 9_000 : 200 + random() * 900)
    return JSON.stringify({
      count: count++,
      text: Array.from({ length: length / 10 }, () => random().toFixed(8)).join(''),
    })
  }
  async function write(key: string, named: number, value?: string, lease?: string) {
    const own = { key: base64(key) }
    const { succeeded, header } = await call('kv/txn', {
      compare: [{ ...own, target: 'MOD', mod_revision: named }],
      success: [
        value ? { request_put: { ...own, value: base64(value), lease } } : { request_delete_range: own },
      ],
      failure: [{ request_range: own }],
    })
    if (succeeded && value && !lease && key.includes('/a/')) revisions.set(key, Number(header.revision))
    if (succeeded && !value) revisions.delete(key)
  }
  async function next() {
    const [dice, [key, revision] = ['', 0]] = [random(), pick([...revisions])]
    if (dice < 0.4 || !key) return write(`/registry/configmaps/a/object-${count}`, 0, newValue())
    if (dice < 0.82) return write(key, revision, dice < 0.7 ? newValue() : undefined)
    if (dice < 0.86) return write(key, 0, newValue())
    if (dice < 0.9) {
      await write(key, revision, newValue())
      return write(key, revision, newValue())
    }
    if (dice < 0.91 || leases.length === 0) return leases.push((await call('lease/grant', { TTL: 3_600 })).ID)
    if (dice < 0.92) return call('lease/revoke', { ID: leases.shift() })
    return write(`/registry/events/a/event-${count}`, 0, newValue(), pick(leases))
  }
  return { next, write }
}

beforeAll(async () => {
  binaries = await etcdBinaries()
  const dataDir = join(folder, 'original')
  await start(dataDir)
  const { next, write } = apiserver()
  for (const key of [systemNamespace, ...kubeadmKeys]) await write(key, 0, '{}')
  let earlier = 0
  for (const requests of [500, 500, 500, 300, 200, 20, 5]) {
    for (let count = 0; count < requests; count++) await next()
    const now = Number(
      (await call('kv/put', { key: base64('/other'), value: base64(`${earlier}`) })).header.revision,
    )
    if (earlier && requests > 100) await call('kv/compaction', { revision: earlier, physical: true })
    earlier = now
    // Reading the hash commits the database.
    await call('maintenance/hash', {})
    await sleep(200)
    const log = readFileSync(join(dataDir, logName))
    moments.push({
      database: readFileSync(join(dataDir, 'member/snap/db')),
      log: Buffer.from(log.subarray(0, usedLength(log) + pageSize)),
    })
  }
  truth = await content()
  await killChild(etcd)
})

afterAll(async () => {
  await killChild(etcd)
  rmSync(folder, { recursive: true, force: true })
})

const [dataDir, result] = [join(folder, 'damaged'), join(folder, 'result.db')]

function place({ database, log }: { database?: Buffer; log?: Buffer }): void {
  rmSync(dataDir, { recursive: true, force: true })
  for (const name of ['snap', 'wal']) mkdirSync(join(dataDir, 'member', name), { recursive: true })
  if (database) writeFileSync(join(dataDir, 'member/snap/db'), database)
  if (log) writeFileSync(join(dataDir, logName), log)
}

/** Fails for a wrong claim. @returns the number of keys that are missing, outdated, revived or garbled */
function salvaged(files: Parameters<typeof place>[0]) {
  place(files)
  const report = salvage(dataDir, result)
  const found = new Map<string, string>()
  for (const { keyValue } of readRevisions(result))
    found.set(`${parseMessage(keyValue).bytes(1)}`, `${parseMessage(keyValue).bytes(5)}`)
  const wrong = [...new Set([...truth.keys(), ...found.keys()])].filter(
    (key) => truth.get(key) !== found.get(key),
  )
  if (report.isExact) expect(wrong).toEqual([])
  return { ...report, wrong: wrong.length }
}

const last = () => moments.at(-1)

function withBadRecord(log: Buffer, share: number): Buffer {
  const damaged = Buffer.from(log)
  damaged[log.indexOf('"text"', Math.floor(usedLength(log) * share))] ^= 1
  return damaged
}

const damages: Record<string, (random: () => number) => Buffer> = {
  'a blank root': () => zeroPages(last().database, [rootPageOf(last().database)]),
  'three blank pages': (random) =>
    zeroPages(
      last().database,
      [0, 0, 0].map(() => 2 + Math.floor(random() * (last().database.length / pageSize - 2) * 0.7)),
    ),
  'pages from just before': (random) => mixPages(moments.at(-3).database, last().database, random),
  'pages from before two compactions': (random) => mixPages(moments[2].database, last().database, random),
  'an old database': () => moments[2].database,
}

test('sound data has no damage at any moment', () => {
  for (const moment of moments) {
    place(moment)

    expect(findDamage(dataDir)).toBeUndefined()
  }
})

test.each(Object.keys(damages))('with the whole log, the result is exact after %s', (name) => {
  for (const seed of seeds)
    expect(salvaged({ ...last(), database: damages[name](seeded(seed)) })).toMatchObject({
      isExact: true,
      wrong: 0,
    })
})

test('with the whole log, the result is exact if a deleted key crosses into a blank page', async () => {
  const source = join(folder, 'long-key')
  const key = base64(`/registry/configmaps/a/${'x'.repeat(pageSize)}`)
  await start(source)
  await call('kv/put', { key, value: base64('{}') })
  await call('kv/deleterange', { key })
  await call('maintenance/hash', {})
  await killChild(etcd)
  const [database, log] = ['member/snap/db', logName].map((name) => readFileSync(join(source, name)))
  const ids = Array.from({ length: database.length / pageSize }, (_, id) => id)
  const crossedInto = ids.filter(
    (id) => database.toString('latin1', id * pageSize, id * pageSize + 2) === 'xx',
  )
  expect(crossedInto.length).toBeGreaterThanOrEqual(2)

  for (const id of crossedInto) {
    place({ database: zeroPages(database, [id]), log: log.subarray(0, usedLength(log) + pageSize) })

    expect(salvage(dataDir, result), `page ${id}`).toEqual({
      isExact: true,
      reasons: [],
      counts: {},
      doubts: [],
    })
  }
})

test.each([
  ['a blank root', 0],
  ['three blank pages', 0.05],
  ['pages from just before', 0.05],
  ['pages from before two compactions', 0.25],
  ['an old database', 0],
])('with only the recent log, most keys survive %s, and nothing is claimed', (name, share) => {
  const log = withoutStart(last().log, 0.6)

  const results = seeds.map((seed) => salvaged({ log, database: damages[name](seeded(seed)) }))

  console.log(name, truth.size, results.map(({ wrong }) => wrong).join())
  for (const { isExact, wrong } of results) {
    expect(isExact).toBe(false)
    expect(wrong).toBeLessThanOrEqual(share * truth.size)
  }
})

test('damage that loses a key is found, even if etcd would start', async () => {
  for (const name of [
    'a blank root',
    'pages from just before',
    'pages from before two compactions',
    'an old database',
  ])
    for (const seed of seeds) {
      place({ ...last(), database: damages[name](seeded(seed)) })

      if (findDamage(dataDir)) continue
      // A mix can happen to be an earlier commit.
      await start(dataDir)
      expect([...(await content()).keys()], `${name}, seed ${seed}`).toEqual([...truth.keys()])
      await killChild(etcd)
    }
})

test('a bad record in the log loses nothing that the database has', () => {
  for (const share of [0.05, 0.3, 0.5, 0.7, 0.9]) {
    expect(salvaged({ ...last(), log: withBadRecord(last().log, share) }).wrong).toBe(0)

    expect(findDamage(dataDir)).toMatch(/log is corrupt/)
  }
})

test('either file alone is enough', () => {
  expect(salvaged({ log: last().log })).toMatchObject({ isExact: true })
  expect(salvaged({ database: last().database })).toMatchObject({ isExact: false, wrong: 0 })
})

test('a log that has lost writes is never exact', () => {
  for (const seed of seeds) {
    const random = seeded(seed)
    const [log, database] = (['log', 'database'] as const).map((file) =>
      mixPages(moments.at(-4)[file], last()[file], random),
    )

    expect(salvaged({ log, database }).isExact).toBe(false)
    expect(salvaged({ log: moments.at(-3).log, database: last().database })).toMatchObject({
      isExact: false,
      wrong: 0,
    })
  }
})

test('a member that has started on a small old tree is damaged, and its log has the truth', async () => {
  // The `key` bucket's root becomes a leaf from before the last compaction.
  const database = Buffer.from(last().database)
  const buckets = database.subarray(rootPageOf(database) * pageSize)
  const root = Number(buckets.readBigUInt64LE(buckets.indexOf('key') + 3))
  const leaf = Array.from({ length: database.length / pageSize }, (_, id) =>
    database.subarray(id * pageSize, (id + 1) * pageSize),
  ).findLast(
    (page) =>
      page[8] === 2 &&
      page.readUInt32LE(12) === 0 &&
      page.readUInt32LE(24) === 17 &&
      page.includes('/a/object-'),
  )
  leaf.copy(database, root * pageSize)
  database.writeBigUInt64LE(BigInt(root), root * pageSize)
  place({ database, log: last().log })
  await start(dataDir)
  expect((await content()).size).toBeLessThan(30)
  await apiserver().write(systemNamespace, 0, '{"again":true}')
  await call('maintenance/hash', {})
  await killChild(etcd)

  expect(findDamage(dataDir)).toBeDefined()
  const [ran, log] = ['member/snap/db', logName].map((name) => readFileSync(join(dataDir, name)))
  expect(salvaged({ database: ran, log }).wrong).toBe(0)
  expect(salvaged({ database: ran, log: withoutStart(log, 0.6) }).wrong).toBeLessThan(0.25 * truth.size)
})

test('a last log file that is blank is no end', () => {
  place({ log: last().log })
  writeFileSync(join(dataDir, 'member/wal/0000000000000001-0000000000000001.wal'), Buffer.alloc(pageSize))

  expect(salvage(dataDir, result).isExact).toBe(false)
})

test('garbage in either file causes no crash and no wrong claim', () => {
  const { database, log } = moments[0]
  const whole = truth
  place(moments[0])
  salvage(dataDir, result)
  truth = new Map()
  for (const { keyValue } of readRevisions(result))
    truth.set(`${parseMessage(keyValue).bytes(1)}`, `${parseMessage(keyValue).bytes(5)}`)
  const random = seeded(Number(process.env.MUTATION_SEED ?? 1))
  /** Headers and elements are where garbage does harm. */
  const inHeaders = (): Buffer => {
    const damaged = Buffer.from(database)
    for (let count = 0; count < 200; count++)
      damaged[Math.floor((random() * database.length) / pageSize) * pageSize + Math.floor(random() * 80)] =
        random() * 256
    return damaged
  }
  const cases = [
    ...mutationsOf(database, 20).flatMap((damaged) => [
      { database: damaged, log },
      { database: inHeaders() },
    ]),
    ...mutationsOf(log, 20).map((damaged) => ({ database, log: damaged })),
  ]

  try {
    for (const files of cases) {
      salvaged(files)
      findDamage(dataDir)
    }
  } finally {
    truth = whole
  }
})

test('etcd restores the result, with its leases, and can compact it', async () => {
  salvaged({ log: last().log })
  appendFileSync(result, createHash('sha256').update(readFileSync(result)).digest())
  const restored = join(folder, 'restored')
  const bump = ['--bump-revision=1000000000', '--mark-compacted']

  execFileSync(binaries.etcdutl, ['snapshot', 'restore', result, `--data-dir=${restored}`, ...bump], {
    stdio: 'pipe',
  })
  await start(restored)

  expect(await content()).toEqual(truth)
  const atRestore = {
    database: readFileSync(join(restored, 'member/snap/db')),
    log: readFileSync(join(restored, logName)),
  }
  for (const { ID } of (await call('lease/leases', {})).leases) await call('lease/revoke', { ID })
  expect([...(await content()).keys()].filter((key) => key.includes('/events/'))).toEqual([])
  const { header } = await call('kv/deleterange', {
    key: base64('/registry/configmaps/a/'),
    range_end: base64('/registry/configmaps/a0'),
  })
  expect(await call('kv/compaction', { revision: header.revision, physical: true })).toHaveProperty('header')
  expect((await content()).size).toBe(4)
  // Its log begins at 1 too, but its data does not.
  expect(salvaged(atRestore)).toMatchObject({ isExact: false, wrong: 0 })
  expect(findDamage(dataDir)).toBeUndefined()
  expect(salvaged({ log: atRestore.log }).isExact).toBe(false)
})
