import { globSync } from 'node:fs'
import { join } from 'node:path'
import type { Cluster } from '../src/library/index.ts'
import type { Bench } from './measurement.ts'

/** The bench's cluster, through the library of the same release. The executable unpacks that when it first runs. */
export async function throughLibrary({ folder, cluster, cache }: Bench): Promise<Cluster> {
  const [entry] = globSync(join(folder, 'releases/holdfast-*/lib/library/index.js'))
  if (!entry) throw new Error(`no release is unpacked in ${folder}`)
  const { openCluster }: typeof import('../src/library/index.ts') = await import(entry)
  return openCluster(cluster, {
    home: join(folder, 'home'),
    kubeconfig: join(folder, 'kubeconfig'),
    env: {
      HOLDFAST_STATE_STORE: undefined,
      XDG_DATA_HOME: undefined,
      ...(cache && { HOLDFAST_CACHE: cache }),
    },
  })
}
