import { closeSync, fstatSync, openSync, readSync } from 'node:fs'

/** One write to a key. Its value stays in the file where it was found, so memory grows only with the number of keys. */
export interface Version {
  revision: number
  createRevision: number
  /** The number of writes since the key was created. */
  count: number
  /** In decimal; empty without one. */
  lease: string
  /** Undefined if it deleted the key. */
  file: OpenFile | undefined
  at: number
  length: number
  /** Why it may not be what etcd had last. */
  doubt?: Doubt | undefined
}

export type Doubt = 'may have been deleted' | 'may be garbled' | 'may be outdated' | 'is lost'

export const deletedAt = (revision: number): Version => ({
  revision,
  createRevision: 0,
  count: 0,
  lease: '',
  file: undefined,
  at: 0,
  length: 0,
})

export const leaseOf = (id: bigint): string => (id === 0n ? '' : id.toString())

/** Keys are bytes, and Latin-1 keeps each of them. */
export const keyOf = (bytes: Buffer): string => bytes.toString('latin1')

export interface OpenFile {
  sizeBytes: number
  /** Shorter at the end of the file. The result is valid until the next read from any of these files. */
  read(at: number, length: number): Buffer
}

const maxSpareBytes = 2 ** 24

/** Opens files for reading, which share one buffer. */
export function withFiles<T>(use: (open: (path: string) => OpenFile) => T): T {
  const opened: number[] = []
  let buffer = Buffer.alloc(0)
  try {
    return use((path) => {
      const file = openSync(path, 'r')
      opened.push(file)
      const sizeBytes = fstatSync(file).size
      return {
        sizeBytes,
        read(at, wanted) {
          const length = Math.max(0, Math.min(wanted, sizeBytes - at))
          // A whole log file needs far more than anything after it.
          if (buffer.length < length || buffer.length > length + maxSpareBytes) buffer = Buffer.alloc(length)
          return buffer.subarray(0, length && readSync(file, buffer, 0, length, at))
        },
      }
    })
  } finally {
    for (const file of opened) closeSync(file)
  }
}

/** kubeadm writes both when it creates a cluster, so they are among its oldest keys. */
export const kubeadmKeys = [
  '/registry/configmaps/kube-system/kubeadm-config',
  '/registry/configmaps/kube-public/cluster-info',
] as const
