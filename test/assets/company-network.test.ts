import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { execa } from 'execa'
import { expect, test } from 'vitest'
import { listAssets } from '../../src/assets/list.ts'
import { checkReleased } from '../../src/assets/released.ts'
import { componentVersions } from '../../src/assets/versions.ts'
import { kubernetes } from '../../src/base/constants.ts'
import { companyNetwork, proxyPassword } from './company-network.ts'
import { fillLeaves } from './filled-cache.ts'
import { publishedFor, releaseFiles } from './releases.ts'
import { scratch } from './scratch.ts'
import { files, serve } from './site.ts'

/** In a process of its own, because Node reads the system's certificates once. */
const script = `
import { assetContext, obtainLeaves } from '${join(import.meta.dirname, '../../src/assets/resolve.ts')}'
import { componentVersions } from '${join(import.meta.dirname, '../../src/assets/versions.ts')}'
import { pinnedChecksums } from '${join(import.meta.dirname, '../../src/assets/official.ts')}'
// The proxy serves stand-ins.
pinnedChecksums.clear()
const [cache, version] = process.argv.slice(1)
const report = (event) => event.type === 'warning' && console.log(event.message)
await obtainLeaves(componentVersions(version), await assetContext({ cache, report })).catch((error) => {
  console.log(error.code, error.message, error.remedy)
})`

/** Gets the released assets from the real sites' names. A Go that only complains shows whether building began. */
async function obtainThrough(
  version: string,
  change: (env: Record<string, string>) => object = (env) => env,
  served = version,
) {
  const published = publishedFor(componentVersions(served))
  const network = await companyNetwork(await releaseFiles(Object.values(published).flat()))
  const [cache, bin] = [await scratch(), await scratch()]
  await fillLeaves(
    cache,
    Object.keys(published).filter((name) => served === version || name === 'kubernetes'),
  )
  await writeFile(join(bin, 'go'), '#!/bin/sh\necho the compiler ran >&2\nexit 1\n', { mode: 0o755 })
  const { stdout } = await execa(
    process.execPath,
    ['--input-type=module', '--eval', script, cache, version],
    {
      extendEnv: false,
      env: { PATH: `${bin}:/usr/bin:/bin`, ...change(network.env) },
    },
  )
  return {
    said: stdout,
    listed: await listAssets({ kubernetesVersion: version, cache }),
    tunnels: network.tunnels,
  }
}

test.each(['1.35.0', '1.36.11', kubernetes.defaultVersion])(
  'Kubernetes %s comes through a proxy with a password and a CA of its own',
  async (version) => {
    const { said, listed, tunnels } = await obtainThrough(version)

    expect(said).toBe('')
    const official = listed.filter(({ source }) => source === 'official')
    expect(official.map(({ name }) => name)).toEqual([
      'runc',
      'kubernetes',
      'coredns',
      'etcd',
      'containerd',
      'cni',
    ])
    expect(await readFile(join(official[1]?.path ?? '', 'files/kubelet'), 'utf8')).toBe('program kubelet')
    expect([...tunnels].sort()).toEqual([
      'dl.k8s.io:443',
      'github.com:443',
      'release-assets.githubusercontent.com:443',
    ])
  },
)

test.each([
  ['an unknown CA', { SSL_CERT_FILE: '/dev/null' }, /certificate.*NODE_EXTRA_CA_CERTS/],
  ['a proxy that is down', { https_proxy: `me:${proxyPassword}@127.0.0.1:1` }, /ECONNREFUSED.*HTTPS_PROXY/],
  ['a proxy that is no URL', { https_proxy: `http://me:${proxyPassword}@:x` }, /not a URL/],
])('with %s, the reason comes before the build', async (_, wrong, reason) => {
  const { said } = await obtainThrough(kubernetes.defaultVersion, (env) => ({ ...env, ...wrong }), '1.37.0')

  const [warning, error] = said.split('\n')
  expect(warning).toMatch(/^dl\.k8s\.io is unreachable: .* Building from source instead\./)
  expect(warning).toMatch(reason)
  expect(error).toContain('the compiler ran')
  expect(said).not.toContain(proxyPassword)
})

test('a proxy that refuses the password is named without it', async () => {
  const wrong = (env: Record<string, string>) => ({
    ...env,
    https_proxy: env.https_proxy?.replace('me:', 'you:'),
  })

  const { said } = await obtainThrough('1.37.1', wrong, '1.37.0')

  expect(said).toMatch(/^download-failed .*407/)
  expect(said).not.toContain(proxyPassword)
})

test('a patch that was not released fails before anything is built', async () => {
  const { said } = await obtainThrough('1.37.99', undefined, '1.37.0')

  expect(said).toMatch(/^download-failed .*v1\.37\.99.*404.*Check that this version has been released/)
})

test('an upgrade can find out beforehand whether a patch was released', async () => {
  const base = await serve(
    files({ '/release/v1.37.8/bin/linux/amd64/kube-apiserver.sha256': 'a'.repeat(64) }),
  )
  const options = { cache: await scratch(), env: {}, sites: { kubernetes: base, github: base } }
  const check = (kubernetesVersion: string) => checkReleased({ ...options, kubernetesVersion })

  await check('1.37.8')
  await check(kubernetes.defaultVersion)
  await expect(check('1.37.99')).rejects.toMatchObject({
    code: 'kubernetes-version-unsupported',
    exitCode: 2,
  })
})
