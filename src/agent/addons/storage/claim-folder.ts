import type { StoredClaim } from '../../../core/inventory.ts'

/** The folder shared by all machines of a cluster. Each claim has a folder in it. */
export const sharedFolder = '/var/lib/holdfast/claims'

/** File names can have 255 bytes, and so can claims' names. */
const longestName = 150

/** The name identifies the claim without the cluster, so a deletion can list it. No part may contain an underscore. */
export const claimFolder = (namespace: string, name: string, uid: string): string =>
  [namespace, name.slice(0, longestName), uid].join('_')

/**
 * Returns undefined if the name is not one of a claim's folder. A valid name cannot lead outside the shared folder.
 */
export function parseClaimFolder(id: string): StoredClaim | undefined {
  const [, namespace, name] = /^([a-z0-9-]+)_([a-z0-9.-]+)_[0-9a-f-]{36}$/.exec(id) ?? []
  return namespace === undefined || name === undefined ? undefined : { id, namespace, name }
}
