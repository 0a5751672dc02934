import type { Asset } from '../../../src/assets/cache.ts'
import { debianRootRecipe, machinePackages } from '../../../src/assets/machine-root.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import type { Report } from '../../../src/common/events.ts'

const recipe = debianRootRecipe('ssh-host-root', 'Root of test hosts with SSH', [
  ...machinePackages,
  'openssh-server',
  'sudo',
])

/** The machine root plus what an administrator's host has. Built once, then taken from the cache. */
export const sshHostRoot = (cache: string, report: Report): Promise<Asset> =>
  obtain(recipe, { cache, report, env: process.env, sites: async () => ({}) })
