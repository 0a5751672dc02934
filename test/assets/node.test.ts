import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { downloadNode } from '../../src/assets/node.ts'
import { machineNode } from '../../src/assets/versions.ts'
import { sha256Of } from '../../src/base/digest.ts'

test.each([
  ['without npm', undefined, /404/],
  ['with a broken npm', '#!/bin/sh\necho token expired; exit 1', /token expired.*404/s],
])('%s, the Node for machines comes from its own site', async (_, npm, reason) => {
  const folder = mkdtempSync(join(tmpdir(), `holdfast-test-${process.pid}-`))
  const name = `node-v${machineNode.version}-linux-x64`
  for (const path of [`${name}/bin`, `${name}/include/node`, 'asset', 'failed', 'bin'])
    mkdirSync(join(folder, path), { recursive: true })
  writeFileSync(join(folder, name, 'bin/node'), 'the program')
  const archive = execFileSync('tar', ['-czf', '-', '-C', folder, name])
  const files = {
    [`/v${machineNode.version}/${name}.tar.gz`]: archive,
    [`/v${machineNode.version}/SHASUMS256.txt`]: `${'0'.repeat(64)}  ${name}.tar.xz\n${sha256Of(archive)}  ${name}.tar.gz\n`,
  }
  const site = createServer(({ url }, response) => response.writeHead(files[url] ? 200 : 404).end(files[url]))
  await once(site.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => {
    site.close()
    rmSync(folder, { recursive: true })
  })
  if (npm) writeFileSync(join(folder, 'bin/npm'), npm, { mode: 0o755 })
  const [asset, url] = [join(folder, 'asset'), `http://127.0.0.1:${site.address().port}`]
  const context = { env: { PATH: join(folder, 'bin') }, progress() {} }

  await downloadNode('amd64', asset, context, url)

  expect(readdirSync(asset)).toEqual(['node'])
  expect(readFileSync(join(asset, 'node'), 'utf8')).toBe('the program')
  await expect(downloadNode('amd64', join(folder, 'failed'), context, `${url}/gone`)).rejects.toThrow(reason)
})
