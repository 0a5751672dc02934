/** `npm run release`. Builds the same files as `npm run dist`, but only from code that the whole soak has tested. */
import { dirname } from 'node:path'
import { version } from '../src/base/version.ts'
import { readFreeze, readLedger, soakFiles, uncommittedPaths } from './soak/checkout.ts'
import { releaseBlockers } from './soak/freeze.ts'

const root = dirname(import.meta.dirname)
const blockers = releaseBlockers({
  version,
  freeze: readFreeze(root),
  files: await soakFiles(root),
  ledger: readLedger(root),
  uncommitted: uncommittedPaths(root, { withLedger: true }),
})

if (blockers.length > 0) {
  console.error(`Holdfast ${version} is not ready for a release.\n\n${blockers.join('\n\n')}\n`)
  console.error('To build these files without releasing them, run `npm run dist`.')
  process.exitCode = 1
} else await import('./dist.ts')
