import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import { makeFolder } from '../src/base/system/files.ts'
import { homeFolders } from '../src/base/system/home.ts'
import { inheritOwner, workFor } from '../src/base/system/owner.ts'
import { isUnderSudo } from '../src/base/system/permission.ts'
import { callersHome } from '../src/cli/io.ts'
import { handOverCache } from '../src/cli/owned-home.ts'

/** What tests write in the clone. Root's files there would keep its owner from running npm. */
const written = [
  'lib',
  'node_modules/.cache',
  'node_modules/.vite',
  'node_modules/.vite-temp',
  'test/aws-emulator/__pycache__',
]

/** Makes this process and its children behave the same for root and under sudo. Every way to run tests calls it first. */
export function useTestEnvironment(): void {
  const { env } = process
  workFor(Number(env['SUDO_UID'] ?? 0))
  // The cache that this user's commands have, so that nothing is downloaded twice.
  if (isUnderSudo(env)) env['HOLDFAST_CACHE'] = homeFolders(env, () => callersHome(env)).cache
  for (const name of Object.keys(env)) if (/^SUDO_(USER|UID|GID|HOME|COMMAND)$/.test(name)) delete env[name]
  // Machines' disks take gigabytes, and /tmp is in memory on Debian 13 and Ubuntu 26.04.
  env['TMPDIR'] ||= '/var/tmp'
  const { cache } = homeFolders(env, homedir)
  const created = makeFolder(cache)
  if (created) inheritOwner(created)
  process.once('exit', () => {
    for (const path of written) inheritOwner(join(dirname(import.meta.dirname), path))
    handOverCache(cache)
    inheritOwner(join(cache, 'tests'), 0)
  })
}
