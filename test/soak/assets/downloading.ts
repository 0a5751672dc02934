import { readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { execa } from 'execa'
import { listAssets } from '../../../src/assets/list.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { companyNetwork } from '../../assets/company-network.ts'
import { publishedFor, releaseFiles } from '../../assets/releases.ts'
import { assets } from '../../e2e/support/kubectl.ts'
import { base, home } from '../../e2e/support/place.ts'

const pinned = kubernetes.defaultVersion

/**
 * The environment of a computer that downloads this host's binaries as official releases, from a proxy on loopback. Its
 * cache has only the assets without a release, except those in `without`.
 * @param version as long as the default version, which it replaces in the binaries
 */
export async function downloadingComputer(version: string, without: readonly string[] = []) {
  await assets()
  const listed = await listAssets({ kubernetesVersion: pinned, cache: home().cache })
  // The checksum of the CNI plugins is pinned, so they come from the cache.
  const { cni: _, ...published } = publishedFor(componentVersions(version))
  const contents: Record<string, Buffer> = {}
  const cache = join(base, `cache-${version}`)
  for (const { name, path = '', present } of listed) {
    const program = async (file: string) => {
      const binary = await readFile(join(path, 'files', file))
      return Buffer.from(binary.toString('latin1').replaceAll(`v${pinned}`, `v${version}`), 'latin1')
    }
    if (published[name]) Object.assign(contents, await releaseFiles(published[name], program))
    else if (present && !['images', 'bin', 'containerd-template', ...without].includes(name)) {
      const target = dirname(path.replace(home().cache, cache))
      await execa('mkdir', ['-p', target])
      await execa('cp', ['--archive', path, target])
    }
  }
  return { ...(await companyNetwork(contents)).env, HOLDFAST_CACHE: cache }
}
