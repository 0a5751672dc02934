import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Host } from '../../src/base/exec/host.ts'
import { identityOf } from '../../src/base/exec/process.ts'
import { localPaths } from '../../src/clouds/local/records/records.ts'
import type { Machine } from '../../src/core/inventory.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { loadImage as load } from '../../src/operations/machines/load-image.ts'
import { openCluster } from '../../src/operations/operation.ts'
import { declare, type TestOperation, testOperation } from './support.ts'

let setup: TestOperation
let archive: string
/** What each machine was asked to import. */
let imported: string[]
let pinned: string[]
let commands: string[]
let importing: (machine: string) => string

const image = 'docker.io/library/app:1'
const loadImage = (source = archive, tag?: string) =>
  openCluster(setup.operation, 'try').then((cluster) =>
    load(setup.operation, cluster, { source, path: source, tag }),
  )

beforeEach(async () => {
  setup = testOperation()
  await createCluster(setup.operation, declare())
  archive = join(setup.operation.home.dir, 'app.tar')
  mkdirSync(dirname(archive), { recursive: true })
  writeFileSync(archive, tar('one'))
  imported = []
  pinned = []
  commands = []
  importing = () => `unpacking ${image} (sha256:1)...done\n`
  setup.cloud.host = async (name) => host(name)
  setup.cloud.imagesFolder = folder
})

afterEach(() => setup.remove())

/** The first block of a tar, as far as it is looked at. */
const tar = (content: string): string => `${content.padEnd(257, '\0')}ustar${'\0'.repeat(250)}`

const host = (name: string): Host => ({
  name,
  run: async (words) => {
    if (words.includes('label')) pinned.push(`${name} ${words.slice(-2).join(' ')}`)
    if (!words.includes('import')) return { stdout: '', stderr: '' }
    commands.push(words.slice(3, -1).join(' '))
    const stdout = importing(name)
    imported.push(name)
    return { stdout, stderr: '' }
  },
  readFile: async () => '',
  writeFile: async () => {},
  upload: async (path) => expect(existsSync(path)).toBe(true),
})

function machines(...ids: string[]): void {
  setup.cloud.inventory.machines = ids.map(
    (id): Machine => ({
      id,
      group: 'nodes',
      role: 'node',
      zone: 'a',
      address: '10.9.0.2',
      state: 'running',
      bootedAt: '2030-01-01T12:00:00Z',
    }),
  )
}

const folder = (): string => join(localPaths(setup.operation.home).cluster('try'), 'images')
const kept = (): string[] => (existsSync(folder()) ? readdirSync(folder()).sort() : [])

test('into every machine, and kept for later ones; again changes nothing', async () => {
  machines('one', 'two')

  const result = await loadImage()
  const before = kept()
  await loadImage()

  expect(result).toEqual({ images: [image], machines: 2 })
  expect(new Set(pinned)).toEqual(
    new Set(['one', 'two'].map((id) => `${id} ${image} io.cri-containerd.pinned=pinned`)),
  )
  expect(before).toEqual([expect.stringMatching(/^[0-9a-f]{16}-[0-9a-f]{16}\.tar$/)])
  expect(kept()).toEqual(before)
})

test('a machine that began meanwhile gets it too', async () => {
  machines('one')
  importing = () => {
    machines('one', 'two')
    return `unpacking ${image} (sha256:1)...done\n`
  }

  expect((await loadImage()).machines).toBe(2)
  expect(imported).toEqual(['one', 'two'])
})

test('what no machine can import is not kept: each later machine would try it without end', async () => {
  machines('one')
  importing = () => {
    throw new Error('unrecognized image format')
  }

  await expect(loadImage()).rejects.toMatchObject({
    code: 'image-not-imported',
  })
  expect(kept()).toEqual([])
})

test('copies that a killed load left are removed, those of one that runs stay', async () => {
  machines('one')
  const own = await identityOf(process.pid)
  const draftOf = (pid?: number, startTime?: string, boot?: string) => `0.tar.${pid}.${startTime}.${boot}.new`
  const ofOneThatRuns = draftOf(own?.pid, own?.startTime, own?.boot)
  const left = [
    draftOf(own?.pid, '1', own?.boot),
    draftOf(own?.pid, own?.startTime, 'another-boot'),
    '0.tar.1.new',
  ]
  mkdirSync(folder(), { recursive: true })
  for (const name of [ofOneThatRuns, ...left, '0.tar']) writeFileSync(join(folder(), name), 'an archive')

  await loadImage()

  expect(kept()).toEqual(['0.tar', ofOneThatRuns, expect.stringMatching(/^[0-9a-f]{16}-[0-9a-f]{16}\.tar$/)])
})

test('what one of two can import is kept, and the failure is told', async () => {
  machines('one', 'two')
  importing = (machine) => {
    if (machine === 'two') throw new Error('no space left on device')
    return `unpacking ${image} (sha256:1)...done\n`
  }

  await expect(loadImage()).rejects.toThrow(/two cannot import/)
  expect(kept()).toHaveLength(1)
})

test('of a cluster that is only declared, or without a machine that runs, nothing is left', async () => {
  await expect(loadImage()).rejects.toMatchObject({ code: 'cluster-not-made' })
  expect(existsSync(localPaths(setup.operation.home).cluster('try'))).toBe(false)

  machines('one')
  for (const machine of setup.cloud.inventory.machines) machine.state = 'stopped'
  await expect(loadImage()).rejects.toMatchObject({ code: 'no-machine-runs' })
  expect(kept()).toEqual([])
})

test('loaded again with another content, it takes the place of the former one', async () => {
  machines('one')
  await loadImage()
  const before = kept()
  writeFileSync(archive, tar('two'))

  await loadImage()

  expect(kept()).toHaveLength(1)
  expect(kept()).not.toEqual(before)
})

test('an archive without a name needs a tag, which later machines get too', async () => {
  machines('one')
  importing = () => 'unpacking import-2030-01-01:latest (sha256:1)...done\n'
  await expect(loadImage()).rejects.toMatchObject({ code: 'image-without-name', exitCode: 2 })
  expect(kept()).toEqual([])

  importing = () =>
    `unpacking ${image} (sha256:1)...done\nunpacking import-2030-01-01:latest (sha256:1)...done\n`
  expect(await loadImage(archive, 'app:1')).toEqual({ images: [image], machines: 1 })

  expect(commands.at(-1)).toBe(`images import --local --index-name ${image}`)
  const name = kept().find((file) => file.endsWith('.tar.name')) ?? ''
  expect(readFileSync(join(folder(), name), 'utf8')).toBe(image)
})

test('what is no archive is refused in one line, before any machine is asked', async () => {
  machines('one')
  writeFileSync(archive, '# app\n'.repeat(100))

  const failure = await loadImage().catch((error: unknown) => error)

  expect(failure).toMatchObject({
    code: 'archive-unreadable',
    message: expect.stringMatching(/^.*not a tar archive$/),
  })
  expect(imported).toEqual([])
})
