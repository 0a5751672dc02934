import { readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { execa } from 'execa'
import { expect, onTestFinished, test } from 'vitest'
import { listAssets } from '../../../src/assets/list.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/common/constants.ts'
import { companyNetwork } from '../../assets/company-network.ts'
import { publishedFor, releaseFiles } from '../../assets/releases.ts'
import { nodes, targetOf } from '../../e2e/support/client.ts'
import { holdfast, startHoldfast } from '../../e2e/support/holdfast.ts'
import { assets } from '../../e2e/support/kubectl.ts'
import { base, home } from '../../e2e/support/place.ts'

const pinned = kubernetes.defaultVersion
/** The same binaries with another patch number of the same length, so that no second version has to be built. */
const other = pinned.replace(/\d$/, (digit) => String((Number(digit) + 1) % 10))

test('a patch that Holdfast cannot build is downloaded through a company’s proxy, and runs', async () => {
  await assets()
  const listed = await listAssets({ kubernetesVersion: pinned, cache: home().cache })
  const published = publishedFor(componentVersions(other))
  const contents: Record<string, Buffer> = {}
  const cache = join(base, 'cache')
  for (const { name, path = '', present } of listed) {
    const program = async (file: string) => {
      const binary = await readFile(join(path, 'files', file))
      return Buffer.from(binary.toString('latin1').replaceAll(`v${pinned}`, `v${other}`), 'latin1')
    }
    if (published[name]) Object.assign(contents, await releaseFiles(published[name], program))
    // Machines here reach no registry, so they get metrics-server from the cache.
    else if (present && !['images', 'bin', 'containerd-template'].includes(name)) {
      const target = dirname(path.replace(home().cache, cache))
      await execa('mkdir', ['-p', target])
      await execa('cp', ['--archive', path, target])
    }
  }
  const env = { ...(await companyNetwork(contents)).env, HOLDFAST_CACHE: cache }
  const run = (...words: string[]) => startHoldfast(words, 600_000, env).done
  onTestFinished(async () => void (await run('delete', 'cluster', 'patch', '--yes')))

  const up = await run('up', 'patch', '--masters', '1', '--workers', '1', '--kubernetes-version', other)

  expect(up.code, up.err).toBe(0)
  expect(up.err).not.toContain('Building from source')
  const versions = (await nodes(targetOf('patch'))).map(({ status }) => status.nodeInfo.kubeletVersion)
  expect(versions).toEqual([`v${other}`, `v${other}`])

  const unreleased = other.replace(/\d+$/, '99')
  const refused = await run('upgrade', 'cluster', 'patch', '--kubernetes-version', unreleased, '--yes')
  expect(refused).toMatchObject({ code: 2, err: expect.stringContaining('has not been released') })
  expect((await holdfast(['get', 'cluster', 'patch', '-o', 'yaml'])).out).not.toContain(unreleased)
})
