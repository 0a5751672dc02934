import { hash } from 'node:crypto'
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { execa } from 'execa'
import { expect, onTestFinished, test } from 'vitest'
import { architecture } from '../../src/assets/architecture.ts'
import { helmRecipe } from '../../src/assets/catalog.ts'
import { obtain } from '../../src/assets/recipe.ts'
import { assetContext } from '../../src/assets/resolve.ts'

test('Helm is downloaded from a site with the official layout, and no other site is asked', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'helm-'))
  const platform = `${process.platform}-${architecture()}`
  mkdirSync(join(dir, platform))
  writeFileSync(join(dir, platform, 'helm'), 'the program')
  await execa('tar', ['-czf', 'helm.tar.gz', platform], { cwd: dir })
  const archive = readFileSync(join(dir, 'helm.tar.gz'))
  const path = `/helm/helm-v${helmRecipe().version}-${platform}.tar.gz`
  const files = { [path]: archive, [`${path}.sha256`]: `${hash('sha256', archive)}\n` }
  const asked: string[] = []
  const server = createServer(({ url = '' }, answer) => {
    asked.push(url)
    answer.end(files[url])
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => void server.close())
  const base = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const sites = { kubernetes: base, github: base, helm: `${base}/helm` }
  const context = await assetContext({ cache: join(dir, 'cache'), report: () => {}, env: {}, sites })

  const asset = await obtain({ ...helmRecipe(), build: undefined }, context)

  expect(readFileSync(join(asset.dir, 'helm'), 'utf8')).toBe('the program')
  expect(asked.filter((url) => !url.startsWith('/helm/'))).toEqual([])
})
