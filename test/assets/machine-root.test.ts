import { utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { assetHome } from '../../src/assets/cache.ts'
import { debianEnvironment, debianSources } from '../../src/assets/debian/sources.ts'
import { machineRootRecipe } from '../../src/assets/machine-root.ts'
import { assetId } from '../../src/assets/recipe.ts'
import { resolveAssets } from '../../src/assets/resolve.ts'
import { kubernetes } from '../../src/base/constants.ts'
import type { ProgressEvent } from '../../src/base/events.ts'
import { fillCache } from './filled-cache.ts'
import { scratch } from './scratch.ts'

test.each([
  ['http://mirror.example.com/debian', 'http://mirror.example.com/debian-security'],
  ['http://mirror.example.com/debian/', 'http://mirror.example.com/debian-security/'],
  [
    'http://a.example.com/archive/debian/20250520T000000Z',
    'http://a.example.com/archive/debian-security/20250520T000000Z',
  ],
  ['http://debian.example.com/packages', 'http://deb.debian.org/debian-security'],
])('with the mirror %s security updates come from %s', (mirror, security) => {
  const env = { HOLDFAST_DEBIAN_MIRROR: mirror }

  expect(debianSources('bookworm', env)).toEqual([
    { base: mirror, distribution: 'bookworm' },
    { base: mirror, distribution: 'bookworm-updates' },
    { base: security, distribution: 'bookworm-security' },
  ])
  expect(
    debianSources('bookworm', { ...env, HOLDFAST_DEBIAN_SECURITY_MIRROR: 'http://other' })[2]?.base,
  ).toBe('http://other')
})

test.each([
  [{ HTTPS_PROXY: 'proxy:3128' }, 'http://proxy:3128'],
  [{ HTTPS_PROXY: 'proxy:3128', HTTP_PROXY: 'plain:80' }, 'http://plain:80'],
  [{ HTTPS_PROXY: 'proxy:3128', HOLDFAST_DEBIAN_MIRROR: 'http://inside/debian' }, undefined],
  [{ HTTPS_PROXY: '' }, undefined],
])('with %o apt gets the proxy %s', (env, proxy) => {
  expect(debianEnvironment(env).http_proxy).toBe(proxy)
})

test('a machine root whose packages are older than 30 days is used, with a warning', async () => {
  const cache = await scratch()
  await fillCache(cache)
  const packages = join(assetHome(cache, assetId(machineRootRecipe)), 'files/var/lib/dpkg/status')
  const warnings = async (daysAgo: number) => {
    await utimes(packages, new Date(), new Date(Date.now() - daysAgo * 86_400_000))
    const events: ProgressEvent[] = []
    const report = (event: ProgressEvent) => events.push(event)
    await resolveAssets({ kubernetesVersion: kubernetes.defaultVersion, cache, report, sites: false })
    return events
  }

  expect(await warnings(29)).toEqual([])
  expect(await warnings(45)).toEqual([
    { type: 'warning', message: expect.stringMatching(/45 days old.*`holdfast assets fetch`/) },
  ])
})
