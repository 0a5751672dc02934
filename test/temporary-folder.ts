import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** Global setup: tests create their folders inside one that is always removed afterwards. */
export default function setup(): () => void {
  const folder = mkdtempSync(join(tmpdir(), 'hf-test-'))
  // For scripts/clean-leftovers.ts.
  writeFileSync(join(folder, 'owner'), String(process.pid))
  process.env.TMPDIR = folder
  return () => rmSync(folder, { recursive: true, force: true })
}
