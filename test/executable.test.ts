import {
  chmodSync,
  chownSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { execa } from 'execa'
import { beforeEach, expect, test } from 'vitest'
import { scratch } from './assets/scratch.ts'

/* The start script of the executable, with an archive of two scripts in place of a release. */

const nobody = 65534
let dir: string

function writeRelease(folder: string, says: string): void {
  mkdirSync(join(folder, 'node_modules/node-any/bin'), { recursive: true, mode: 0o755 })
  for (const program of ['holdfast', 'node_modules/node-any/bin/node', 'node_modules/any.js'])
    writeFileSync(join(folder, program), `#!/bin/sh\necho ${says}\n`, { mode: 0o755 })
}

const startWith = (releases: string) =>
  execa('sh', [join(dir, 'holdfast')], { cwd: dir, env: { HOLDFAST_RELEASES: releases }, reject: false })

beforeEach(async () => {
  dir = realpathSync(await scratch())
  writeRelease(join(dir, 'release'), 'packed')
  const archive = await execa('tar', ['-czf', '-', 'release'], {
    cwd: dir,
    encoding: 'buffer',
    stripFinalNewline: false,
  })
  const script = readFileSync(join(import.meta.dirname, '../scripts/executable.sh'), 'utf8')
  const head = script
    .replace('@RELEASE@', 'release')
    .replace('@ARCHIVE_LINE@', `${script.split('\n').length}`)
  writeFileSync(join(dir, 'holdfast'), Buffer.concat([Buffer.from(head), archive.stdout]))
})

async function expectRefused(folder: string, change: (path: string) => void): Promise<void> {
  writeRelease(join(dir, 'shared/releases/release'), 'planted')
  change(join(dir, folder))

  expect(await startWith('shared/releases')).toMatchObject({
    exitCode: 1,
    stdout: '',
    stderr: expect.stringContaining(`${join(dir, folder)},`),
  })
}

const folders = ['shared/releases/release', 'shared/releases', 'shared']

test('it runs from a new folder, also through a link into a folder like /tmp', async () => {
  mkdirSync(join(dir, 'like tmp'))
  chmodSync(join(dir, 'like tmp'), 0o1777)
  symlinkSync('like tmp', join(dir, 'link'))

  for (const releases of ['new/releases', 'link', 'link'])
    expect(await startWith(releases)).toMatchObject({ stdout: 'packed', stderr: '' })
})

test.each(folders)('it runs nothing if everyone may write to %s', (folder) =>
  expectRefused(folder, (path) => chmodSync(path, 0o757)),
)

test('the sticky bit does not protect the release’s own folder', () =>
  expectRefused('shared/releases/release', (path) => chmodSync(path, 0o1777)))

test('it follows no link in place of the release', async () => {
  mkdirSync(join(dir, 'releases'), { mode: 0o755 })
  symlinkSync('../release', join(dir, 'releases/release'))

  expect(await startWith('releases')).toMatchObject({ exitCode: 1, stdout: '' })
})

test.each([
  ['removed', (file: string) => rmSync(file)],
  ['emptied', (file: string) => writeFileSync(file, '')],
])('it unpacks again after any file was %s, although Node.js has added its cache', async (_, damage) => {
  const file = join(dir, 'releases/release/node_modules/any.js')
  await startWith('releases')
  mkdirSync(join(dir, 'releases/release/node_modules/.cache'))
  writeFileSync(join(dir, 'releases/release/node_modules/.cache/compiled'), 'code')
  damage(file)

  expect(await startWith('releases')).toMatchObject({ stdout: 'packed', stderr: '' })
  expect(readFileSync(file, 'utf8')).toContain('packed')
})

test('it removes what killed starts left, but not the drafts of running ones', async () => {
  await startWith('releases')
  const running = [`.unpacking.${hostname()}.${process.pid}.a`, '.unpacking.elsewhere.99999999.a']
  for (const name of [...running, `.unpacking.${hostname()}.99999999.a`, '.unpacking.old'])
    mkdirSync(join(dir, 'releases', name))
  utimesSync(join(dir, 'releases/.unpacking.old'), 0, 0)

  await startWith('releases')

  expect(readdirSync(join(dir, 'releases')).sort()).toEqual([...running, 'release'].sort())
})

test('it names the remedy if its programs may no longer run', async () => {
  await startWith('releases')
  chmodSync(join(dir, 'releases/release/holdfast'), 0o644)

  expect(await startWith('releases')).toMatchObject({
    exitCode: 1,
    stderr: expect.stringContaining('HOLDFAST_RELEASES'),
  })
})

const asRoot = test.runIf(process.getuid() === 0)

asRoot.each(folders)('it runs nothing if another user owns %s', (folder) =>
  expectRefused(folder, (path) => chownSync(path, nobody, 0)),
)

asRoot('only the caller’s own group may write', async () => {
  mkdirSync(join(dir, 'own'))
  chmodSync(join(dir, 'own'), 0o775)

  expect(await startWith('own')).toMatchObject({ stdout: 'packed' })
  await expectRefused('shared', (path) => {
    chownSync(path, 0, nobody)
    chmodSync(path, 0o775)
  })
})
