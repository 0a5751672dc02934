import {
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { open } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { writeOutputFiles } from '../../../src/base/system/output-files.ts'

let folder: string
const at = (name: string): string => join(folder, name)
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'holdfast-output-'))
})
afterEach(() => rmSync(folder, { recursive: true }))

async function* cutOff(): AsyncGenerator<Uint8Array> {
  yield Buffer.from('half')
  throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
}

test('if one file of a set fails, none is replaced and no draft stays', async () => {
  writeFileSync(at('cert'), 'old cert')
  writeFileSync(at('key'), 'old key')

  const writing = writeOutputFiles([
    { path: at('cert'), content: 'new cert' },
    { path: at('key'), content: cutOff() },
  ])

  await expect(writing).rejects.toMatchObject({ code: 'output-failed', exitCode: 1 })
  expect(readdirSync(folder).map((name) => readFileSync(at(name), 'utf8'))).toEqual(['old cert', 'old key'])
})

test('links and modes stay, but a private file is never left readable', async () => {
  writeFileSync(at('report'), '', { mode: 0o640 })
  writeFileSync(at('key'), '', { mode: 0o644 })
  symlinkSync('report', at('link'))
  symlinkSync('new', at('dangling'))

  await writeOutputFiles([
    { path: at('link'), content: 'one' },
    { path: at('dangling'), content: 'two' },
    { path: at('key'), content: 'three', isPrivate: true },
  ])

  expect(['report', 'new', 'key'].map((name) => readFileSync(at(name), 'utf8'))).toEqual([
    'one',
    'two',
    'three',
  ])
  expect(lstatSync(at('link')).isSymbolicLink()).toBe(true)
  expect(['report', 'key'].map((name) => statSync(at(name)).mode & 0o777)).toEqual([0o640, 0o600])
})

test('a path that cannot hold a file is bad input', async () => {
  for (const path of [folder, at('missing/report')])
    await expect(writeOutputFiles([{ path, content: '' }])).rejects.toMatchObject({ exitCode: 2 })
})

test('the new name is on disk too, so a power cut cannot undo a saved file', async () => {
  const handle = await open(folder)
  await handle.close()
  const synced: string[] = []
  const spy = vi.spyOn(Object.getPrototypeOf(handle), 'sync').mockImplementation(async function () {
    synced.push((await this.stat()).isDirectory() ? `directory with ${readdirSync(folder)}` : 'file')
  })
  onTestFinished(() => spy.mockRestore())

  await writeOutputFiles([{ path: at('key'), content: 'key' }])

  expect(synced).toEqual(['file', 'directory with key'])
})
