import { chmod, chown, mkdtemp, readdir, readFile, rm, symlink } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { execa } from 'execa'
import { expect, onTestFinished, test } from 'vitest'
import { architecture } from '../../../src/assets/architecture.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { publishedFor, releaseFiles } from '../../assets/releases.ts'
import { files, serve } from '../../assets/site.ts'
import { project } from '../../e2e/support/place.ts'

const foreign = architecture() === 'amd64' ? 'arm64' : 'amd64'
const elfMachine = { amd64: 62, arm64: 183 }
const nobody = 65534

const script = `
import { remoteSoftware } from '${project}/src/clouds/software.ts'
const [cache, site, arch, version] = process.argv.slice(1)
const software = remoteSoftware({ cache, report: () => {}, sites: { kubernetes: site, github: site } })
const { path } = await software.programs(arch, version)
const node = await (await software.node(arch)).path()
console.log(JSON.stringify([node, path, await software.haproxy(arch), await software.gateway(arch)]))`

/** Unpacks archives, and those inside them. */
async function filesIn(archive: string): Promise<string[]> {
  const dir = await mkdtemp(`${archive}-`)
  if ((await execa('tar', ['-xf', archive, '-C', dir], { reject: false })).failed) return [archive]
  const entries = await readdir(dir, { recursive: true, withFileTypes: true })
  const found = entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name))
  const inner = await Promise.all(
    found.map((file) => (/\.tar$|\/blobs\//.test(file) ? filesIn(file) : [file])),
  )
  return inner.flat()
}

test('a user without root, apt or a compiler gets everything for machines with another processor', async () => {
  const version = kubernetes.defaultVersion
  const site = await serve(
    files(await releaseFiles(Object.values(publishedFor(componentVersions(version, foreign))).flat())),
  )
  const dir = await mkdtemp('/tmp/holdfast-operator-')
  onTestFinished(() => rm(dir, { recursive: true, force: true }))
  await chmod(dir, 0o755)
  await chown(dir, nobody, nobody)
  for (const name of ['gzip', 'npm', 'sync', 'tar', 'flock'])
    await symlink((await execa('which', [name])).stdout, join(dir, name))
  await symlink(process.execPath, join(dir, 'node'))

  const words = ['--input-type=module', '--eval', script, join(dir, 'cache'), site, foreign, version]
  const { stdout } = await execa(process.execPath, words, {
    uid: nobody,
    gid: nobody,
    cwd: dir,
    // `npm run` passes on the place of root's cache.
    env: { PATH: dir, HOME: dir, npm_config_cache: join(dir, '.npm') },
  })

  const machines = new Map<string, number>()
  for (const archive of JSON.parse(stdout)) {
    for (const file of await filesIn(archive)) {
      const content = await readFile(file)
      if (content.toString('latin1', 0, 4) === '\x7fELF')
        machines.set(basename(file), content.readUInt16LE(18))
    }
  }
  expect([...machines.keys()]).toEqual(
    expect.arrayContaining([
      'node',
      'pause',
      'nft',
      'nft.old',
      'haproxy',
      'keepalived',
      'nginx',
      'libc.so.6',
    ]),
  )
  expect([...machines].filter(([, machine]) => machine !== elfMachine[foreign])).toEqual([])
})
