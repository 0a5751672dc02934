/**
 * Cleans up what killed test runs left behind, and nothing else: only homes that tests made
 * in the folder for temporary files, and whose process has ended. What such a home made on this host is
 * found by its folder and by its own `hf-…` prefix.
 */
import { existsSync, globSync, lstatSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { resolveHome } from '../src/base/system/home.ts'
import { removeLeftovers } from './leftovers.ts'
import { useTestEnvironment } from './test-environment.ts'

useTestEnvironment()

/** The process that made the folder: its number is in the name, or in a file `owner`. */
function ownerOf(name: string): string | undefined {
  if (!/^(holdfast-e2e$|hf-(test|hosts)-)/.test(name)) return /^holdfast-test-(\d+)-/.exec(name)?.[1]
  try {
    return readFileSync(join(tmpdir(), name, 'owner'), 'utf8').trim()
  } catch {
    return name === 'holdfast-e2e' ? '0' : undefined
  }
}

for (const name of readdirSync(tmpdir())) {
  const owner = ownerOf(name)
  if (!owner || existsSync(`/proc/${owner}`)) continue
  const base = join(tmpdir(), name)
  // A lane of the soak has the tests' folder inside its own.
  const homes = ['.', ...globSync(['*', 'holdfast-e2e/*'], { cwd: base })]
    .map((path) => join(base, path))
    .filter((path) => lstatSync(path).isDirectory())
  console.log(`cleaning up after the test run of process ${owner}: ${base}`)
  for (const path of homes) {
    const { prefix } = resolveHome({ HOLDFAST_HOME: path })
    await removeLeftovers({ base, prefix }, console.log)
  }
  rmSync(base, { recursive: true, force: true })
}
