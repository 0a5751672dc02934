import type { Asset } from '../../../src/assets/cache.ts'
import { debianRootRecipe, machinePackages } from '../../../src/assets/machine-root.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import type { Report } from '../../../src/base/events.ts'

/**
 * A `plain` host has Holdfast's own build of containerd and Kubernetes, and a `fencing` one also has Debian's fence agents.
 * A `packaged` one has Debian's containerd, and no Kubernetes yet.
 * An `unfriendly` one is plain, and also has Debian's firewalld, HAProxy and keepalived, all disabled.
 */
export type HostKind = 'plain' | 'fencing' | 'packaged' | 'unfriendly'

const packages = [...machinePackages, 'openssh-server', 'sudo']

const recipes = {
  plain: debianRootRecipe('ssh-host-root', 'Root of test hosts with SSH', packages),
  fencing: debianRootRecipe('fencing-host-root', 'Root of test hosts with fence agents', [
    ...packages,
    'fence-agents',
    'ipmitool',
  ]),
  unfriendly: debianRootRecipe('unfriendly-host-root', 'Root of test hosts with firewalld', [
    ...packages,
    'firewalld',
    'haproxy',
    'keepalived',
  ]),
  packaged: debianRootRecipe('packaged-host-root', 'Root of test hosts with packages', [
    ...packages,
    'containerd',
    // apt installs it too, because containerd recommends it.
    'containernetworking-plugins',
  ]),
}

/** The machine root plus what an administrator's host has. Built once, then taken from the cache. */
export const sshHostRoot = (cache: string, report: Report, kind: HostKind = 'plain'): Promise<Asset> =>
  obtain(recipes[kind], { cache, report, env: process.env, sites: async () => ({}) })
