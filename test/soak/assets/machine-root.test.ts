import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { execa } from 'execa'
import { expect, test } from 'vitest'
import { scratch } from '../../assets/scratch.ts'
import { project } from '../../e2e/support/place.ts'

const script = `
import { machineRootRecipe } from '${project}/src/assets/machine-root.ts'
import { obtain } from '${project}/src/assets/recipe.ts'
const context = { cache: process.argv[1], env: process.env, report: () => {}, sites: async () => ({}) }
console.log((await obtain(machineRootRecipe, context)).dir)`

const hideKeys =
  'for keys in /etc/apt/trusted.gpg.d /usr/share/keyrings; do mount -t tmpfs none $keys; done; exec "$@"'

test('a host that has none of Debian’s current keys makes the machine root, and puts nothing of its own into it', async () => {
  const node = [process.execPath, '--input-type=module', '--eval', script, await scratch()]

  const { stdout: root } = await execa('unshare', ['--mount', 'sh', '-ec', hideKeys, 'sh', ...node])

  expect(existsSync(join(root, 'usr/lib/systemd/systemd'))).toBe(true)
  expect(await readFile(join(root, 'etc/resolv.conf'), 'utf8')).toBe('')
  expect(existsSync(join(root, 'etc/hostname'))).toBe(false)
  expect((await execa('grep', ['-rl', 'holdfast-apt-', join(root, 'etc')], { reject: false })).stdout).toBe(
    '',
  )
})
