import { existsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { architecture } from '../../../src/assets/architecture.ts'
import { assetHome } from '../../../src/assets/cache.ts'
import { haproxyRecipe } from '../../../src/assets/debian/catalog.ts'
import { assetId } from '../../../src/assets/recipe.ts'
import { ensureHaproxyRoot, haproxyBinary } from '../../../src/clouds/local/network/haproxy-root.ts'
import { scratch } from '../../assets/scratch.ts'

async function cacheWith(program: string): Promise<string> {
  const cache = await scratch()
  const home = assetHome(cache, assetId(haproxyRecipe(architecture())))
  await mkdir(join(home, 'files/root/usr/sbin'), { recursive: true })
  await writeFile(join(home, 'files/root', haproxyBinary), program)
  await writeFile(join(home, 'stamp.json'), JSON.stringify({ sha256: program }))
  return cache
}

const programIn = (root: string) => readFile(join(root, haproxyBinary), 'utf8')

test('a root is replaced if the cache has another HAProxy, and kept if it has the same', async () => {
  const root = join(await scratch(), 'root')
  await ensureHaproxyRoot(root, await cacheWith('older'))

  await ensureHaproxyRoot(root, await cacheWith('newer'))
  await writeFile(join(root, 'etc/kept'), '')
  await ensureHaproxyRoot(root, await cacheWith('newer'))

  expect(await programIn(root)).toBe('newer')
  expect(existsSync(join(root, 'etc/kept'))).toBe(true)
})

test('an existing load balancer starts again although the cache has no HAProxy', async () => {
  const root = join(await scratch(), 'root')
  await ensureHaproxyRoot(root, await cacheWith('older'))

  await ensureHaproxyRoot(root, await scratch())

  expect(await programIn(root)).toBe('older')
})

test('a new one says how to get HAProxy', async () => {
  await expect(ensureHaproxyRoot(join(await scratch(), 'root'), await scratch())).rejects.toMatchObject({
    code: 'haproxy-missing',
  })
})
