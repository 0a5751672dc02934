import type { EtcdSpec } from './types.ts'

export const GIB = 2 ** 30

/**
 * Small on the local cloud, otherwise kops' defaults. Each volume can hold twice the quota plus half a GiB, so that a
 * full etcd can be defragmented, which writes a second copy.
 */
export const etcdDefaults: Record<'local' | 'other', { main: EtcdSpec; events: EtcdSpec }> = {
  local: {
    main: { volumeSizeGib: 5, quotaBytes: 2 * GIB },
    events: { volumeSizeGib: 3, quotaBytes: GIB },
  },
  other: {
    main: { volumeSizeGib: 20, quotaBytes: 8 * GIB },
    events: { volumeSizeGib: 20, quotaBytes: 4 * GIB },
  },
}
