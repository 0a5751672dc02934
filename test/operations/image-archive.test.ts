import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { exportImage, fullImageName, isArchiveFile } from '../../src/operations/machines/image-archive.ts'

let folder: string
let target: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'hf-images-'))
  target = join(folder, 'target')
  // Only the stand-ins below are there, whatever this machine has.
  symlinkSync('/bin/sh', join(folder, 'sh'))
  vi.stubEnv('PATH', folder)
})
afterEach(() => {
  vi.unstubAllEnvs()
  rmSync(folder, { recursive: true })
})

function program(name: string, script: string): void {
  writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
}

const write = (image: string) => exportImage(image, target)

test('an image comes from the first program that has it', async () => {
  program('docker', 'echo "Error: no such image: $2" >&2; exit 1')
  program('podman', 'echo "podman $*"')
  program('ctr', 'echo "ctr $*"')

  await write('app:1')

  expect(readFileSync(target, 'utf8')).toBe('podman save app:1\n')
})

test('containerd is asked for the whole name', async () => {
  program('ctr', 'echo "ctr $*"')

  await write('app')

  expect(readFileSync(target, 'utf8')).toBe('ctr images export - docker.io/library/app:latest\n')
})

test('an image that nobody has is an error with every reason, and one without any program says so', async () => {
  await expect(write('app:1')).rejects.toMatchObject({ code: 'image-not-found', exitCode: 2 })

  program('docker', 'echo "cannot connect" >&2; exit 1')
  program('podman', 'echo "no such image" >&2; exit 125')

  await expect(write('app:1')).rejects.toThrow(/docker: cannot connect; podman: no such image/)
})

test.each(['app.tar', './app'])('%s is a file that is missing, not an image', async (name) => {
  await expect(isArchiveFile(name, join(folder, name))).rejects.toMatchObject({ code: 'archive-unreadable' })
})

test.each([
  ['app', 'docker.io/library/app:latest'],
  ['me/app:1', 'docker.io/me/app:1'],
  ['localhost/app:1', 'localhost/app:1'],
  ['localhost:5000/app', 'localhost:5000/app:latest'],
  ['ghcr.io/me/app@sha256:0', 'ghcr.io/me/app@sha256:0'],
])('%s is %s', (name, full) => {
  expect(fullImageName(name)).toBe(full)
})

test.each(['--all', 'a b', ''])('%j is not a valid image name', (name) => {
  expect(() => fullImageName(name)).toThrow(/not a valid image name/)
})
