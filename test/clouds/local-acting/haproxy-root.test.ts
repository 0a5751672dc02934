import { execFileSync } from 'node:child_process'
import { appendFile, copyFile, mkdir, readFile, rename, stat, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { ensureMinimalRoot, libraries } from '../../../src/kube/balancer/haproxy-root.ts'
import { scratch } from '../../assets/scratch.ts'

const program = '/usr/bin/readlink'

/**
 * A root like Debian's, whose loader is an absolute link. The same link exists on the host, where it leads to another
 * file: this root's loader has a few more bytes.
 */
async function otherSystem(): Promise<{ root: string; loader: string; ownLoader: Buffer }> {
  const root = join(await scratch(), 'system')
  await ensureMinimalRoot(root, '/', [program, '/bin/sh'])
  const listing = execFileSync('ldd', [program], { encoding: 'utf8' })
  await writeFile(join(root, 'usr/bin/ldd'), `#!/bin/sh\necho '${listing}'\n`, { mode: 0o755 })
  const loader = libraries(listing).find((path) => path.includes('/ld-')) ?? ''
  const real = join(await scratch(), 'loader')
  await copyFile(loader, real)
  await mkdir(dirname(join(root, real)), { recursive: true })
  await rename(join(root, loader), join(root, real))
  await appendFile(join(root, real), 'of another system')
  await symlink(real, join(root, loader))
  return { root, loader, ownLoader: await readFile(join(root, real)) }
}

describe.runIf(process.getuid?.() === 0)('the root folder of a program from another system', () => {
  test('has that system’s loader, not the host’s', async () => {
    const { root, loader, ownLoader } = await otherSystem()
    const target = join(await scratch(), 'root')

    await ensureMinimalRoot(target, root, [program])

    expect((await readFile(join(target, loader))).equals(ownLoader)).toBe(true)
    expect(execFileSync('chroot', [target, program, '-e', '/etc/..'], { encoding: 'utf8' })).toBe('/\n')
  })

  test('is replaced if it has the host’s loader, and kept if it is right', async () => {
    const { root, loader, ownLoader } = await otherSystem()
    const target = join(await scratch(), 'root')
    await ensureMinimalRoot(target, '/', [program])

    await ensureMinimalRoot(target, root, [program])
    await writeFile(join(target, 'etc/kept'), '')
    await ensureMinimalRoot(target, root, [program])

    expect((await readFile(join(target, loader))).equals(ownLoader)).toBe(true)
    expect((await stat(join(target, 'etc/kept'))).isFile()).toBe(true)
  })
})
