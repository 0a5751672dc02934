/** Removes the clusters of the soak that starts this script, and the machines of interrupted tests. */
import { removeAll } from '../../test/e2e/support/global-setup.ts'

await removeAll()
await import('../clean-leftovers.ts')
