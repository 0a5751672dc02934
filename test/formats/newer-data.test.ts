import { globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { observeDisk } from '../../src/agent/seats/etcd/volumes.ts'
import { readUserData } from '../../src/clouds/aws/user-data.ts'
import { localInstanceProvider } from '../../src/clouds/local/instance-provider.ts'
import { readCluster } from '../../src/clouds/local/records/records.ts'
import { openJournal } from '../../src/operations/journal.ts'
import { ensureClusterPki } from '../../src/state/pki/cluster-pki.ts'
import { parseStoredCluster } from '../../src/state/store/declarations.ts'
import { seatFormat } from '../../src/state/store/etcd-records.ts'
import { openFileStore } from '../../src/state/store/file.ts'
import { readHeartbeat } from '../../src/state/store/heartbeats.ts'
import { keys } from '../../src/state/store/keys.ts'
import { openLock } from '../../src/state/store/lock.ts'
import type { StateStore } from '../../src/state/store/store.ts'
import { type TestCli, testCli } from '../cli/support.ts'
import { defined } from '../e2e/support/wait.ts'
import { cluster, copyHome, fixtureText, newerRecord } from './fixtures.ts'

const tooNew = { code: 'format-too-new' }
let cli: TestCli
let store: StateStore

beforeEach(() => {
  cli = testCli()
  copyHome('dd27bbd', cli.home)
  store = openFileStore(join(cli.home, 'store'))
})
afterEach(() => cli.remove())

const fileAt = (pattern: string): string =>
  join(cli.home, defined(globSync(pattern, { cwd: cli.home })[0], pattern))

function edit(pattern: string, change: (text: string) => string): string {
  const file = fileAt(pattern)
  writeFileSync(file, change(readFileSync(file, 'utf8')))
  return file
}

async function editRecord(key: string, change: (text: string) => string): Promise<void> {
  await store.put(key, change(defined(await store.get(key), key).value))
}

async function codeOf(...words: string[]): Promise<string | undefined> {
  return JSON.parse((await cli.run([...words, '--output', 'json'])).out).error?.code
}

describe('commands', () => {
  // Without its records, no command starts the local cloud.
  beforeEach(() => rmSync(join(cli.home, 'local'), { recursive: true }))

  async function expectRefusal(): Promise<void> {
    const before = await store.entries('')

    expect(await codeOf('validate', 'cluster', cluster)).toBe('format-too-new')
    for (const verb of ['update', 'rolling-update', 'delete']) {
      const { code, err } = await cli.run([verb, 'cluster', cluster, '--yes'])
      expect({ verb, code, err }).toEqual({
        verb,
        code: 1,
        err: expect.stringContaining('newer Holdfast release'),
      })
    }

    expect(await store.entries('')).toEqual(before)
  }

  test.each([
    'seats/a.json',
    'etcd/events/genesis.json',
    'pki/private/secrets-keys.json',
    'pki/private/rotation.json',
    'local-home.json',
    'restoring.json',
    'deletion.json',
  ])('change nothing of a cluster with a newer %s', async (name) => {
    await store.put(keys.cluster(cluster) + name, newerRecord)

    await expectRefusal()
  })

  test.each<[string, string, (text: string) => string]>([
    ['apiVersion', 'cluster.yaml', (text) => text.replace('dev/v1', 'dev/v2')],
    ['apiVersion', 'groups/nodes.yaml', (text) => text.replace('dev/v1', 'dev/v2beta1')],
    ['field', 'cluster.yaml', (text) => `${text}  later: true\n`],
  ])('change nothing of a cluster with a newer %s in %s', async (_, name, change) => {
    await editRecord(keys.cluster(cluster) + name, change)

    await expectRefusal()
  })

  test('a list of clusters names the newer one and shows the others', async () => {
    await cli.run(['create', 'cluster', 'other', '--zones', 'a,b,c'])
    await editRecord(keys.clusterSpec(cluster), (text) => text.replace('dev/v1', 'dev/v2'))

    const { out, err } = await cli.run(['get', 'clusters'])

    expect(out).toContain('other')
    expect(err).toMatch(/fixture.*newer Holdfast release/)
  })

  test.each<[string, (text: string) => string]>([
    ['json', () => newerRecord],
    ['state', (text) => text.replace('sealed-1', 'sealed-2')],
  ])(
    'a backup with a newer ID.%s is named, and neither called damaged nor restored',
    async (ending, change) => {
      const file = edit(`backups/*/*/main-*.${ending}`, change)
      const id = defined(/main-\w+/.exec(file)?.[0], 'ID')

      const listed = await cli.run(['backup', 'list', cluster])
      const inPlace = await cli.run(['etcd', 'restore', id, '--name', cluster])
      rmSync(join(cli.home, 'store'), { recursive: true })
      const anew = await cli.run(['restore', '--name', cluster])

      expect(listed.out).toContain('events-')
      expect(listed.out).not.toContain(id)
      for (const { err } of [listed, inPlace, anew])
        expect(err).toMatch(new RegExp(`${id}.* newer Holdfast release`))
      expect([inPlace.code, anew.code]).toEqual([1, 1])
    },
  )
})

describe('records', () => {
  test('a newer envelope is not read, replaced or deleted', async () => {
    const key = keys.seat(cluster, 'a')
    const file = edit(`store/${key}`, () => '# holdfast 2 anything\n')

    for (const use of [
      () => store.get(key),
      () => store.entries(''),
      () => store.put(key, ''),
      () => store.delete(key),
    ])
      await expect(use()).rejects.toMatchObject(tooNew)
    expect(readFileSync(file, 'utf8')).toBe('# holdfast 2 anything\n')
  })

  test('a newer lock is not taken, even from a dead holder', async () => {
    const key = keys.lock(cluster, 'operation')
    await store.put(key, newerRecord)

    const lock = openLock(store, key, { holder: 'me', termMs: 0, stateOf: async () => 'dead' })

    await expect(lock.acquire()).rejects.toMatchObject(tooNew)
  })

  test('a newer journal stays when old ones are removed', async () => {
    const [newer, old] = [keys.operation(cluster, '0'), keys.operation(cluster, '00')]
    await store.put(newer, newerRecord)
    for (let count = 0; count < 50; count++)
      await store.put(keys.operation(cluster, `0${count}`), '{"kind":"update"}')

    await openJournal(store, cluster, 'update')

    expect((await store.get(newer))?.value).toBe(newerRecord)
    expect(await store.get(old)).toBeUndefined()
  })

  test('a newer heartbeat says so', async () => {
    await store.put(keys.machine(cluster, 'm'), newerRecord)

    expect((await readHeartbeat(store, cluster, 'm'))?.waiting.heartbeat).toContain('newer Holdfast release')
  })

  test('newer keys for Secrets are not called damaged', async () => {
    await store.put(keys.secretsKeys(cluster), newerRecord)

    await expect(ensureClusterPki(store, cluster)).rejects.toMatchObject(tooNew)
  })

  test.each(['cluster.json', 'machines/*/machine.json', 'volumes/*.json'])(
    'the local cloud refuses a newer %s',
    async (name) => {
      edit(`local/clusters/${cluster}/${name}`, () => newerRecord)

      await expect(readCluster({ dir: cli.home }, cluster)).rejects.toMatchObject(tooNew)
    },
  )

  test('an agent refuses a newer stamp, user data and cluster spec', async () => {
    const file = join(cli.cwd, 'holdfast.json')
    writeFileSync(file, newerRecord)
    const script = fixtureText('dd27bbd', 'aws-user-data.txt').replace(
      '"cluster":',
      '"version": 2, "cluster":',
    )

    await expect(observeDisk('main', 'v', cli.cwd)).rejects.toMatchObject(tooNew)
    await expect(localInstanceProvider({ identityFile: file }).identify()).rejects.toMatchObject(tooNew)
    expect(() => readUserData(script)).toThrow(expect.objectContaining(tooNew))
    expect(() => parseStoredCluster('apiVersion: holdfast.dev/v2\n', 'it')).toThrow(
      expect.objectContaining(tooNew),
    )
  })

  test('an unknown field of the same version survives a change', async () => {
    const text = defined(await store.get(keys.seat(cluster, 'a')), 'seat').value.replace('{', '{"later":1,')

    expect(JSON.parse(seatFormat.write({ ...seatFormat.parse(text, 'it'), epoch: 9 }))).toMatchObject({
      later: 1,
      epoch: 9,
    })
  })

  test.each([
    ['{"seat":"secret', 'it is not a JSON object'],
    ['{"version":"2"}', 'its version is not valid'],
    ['{"version":1,"seat":["secret"]}', 'seat is not a string'],
  ])('%s is corrupt, and the message quotes nothing of it', (text, why) => {
    const broken = { code: 'record-broken', message: `The record a.json is corrupt: ${why}` }

    expect(() => seatFormat.parse(text, 'a.json')).toThrow(expect.objectContaining(broken))
  })
})
