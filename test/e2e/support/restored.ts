import { expect } from 'vitest'
import { ensure, get, isReady, type Pod, remove, targetOf } from './client.ts'
import { askJson } from './holdfast.ts'
import { stillLivedIn } from './lived-in.ts'
import { probeContainer } from './lived-in-workloads.ts'
import { inventory } from './machines.ts'
import { clusterName } from './place.ts'
import { loadProbe } from './probe.ts'
import { mustBeWell, readState } from './state.ts'
import { defined, eventually } from './wait.ts'

const pods = '/api/v1/namespaces/default/pods'

async function podStartsOnEveryNode(): Promise<void> {
  const target = targetOf(clusterName)
  for (const { id } of (await inventory()).machines) {
    const name = `new-${id}-${Date.now()}`
    const spec = {
      nodeName: id,
      terminationGracePeriodSeconds: 0,
      containers: [probeContainer('store')],
      volumes: [{ name: 'files', emptyDir: {} }],
    }
    await eventually(`a new pod runs on ${id}`, 120_000, async () => {
      await ensure(target, pods, { metadata: { name }, spec })
      expect(isReady(await get<Pod>(target, `${pods}/${name}`))).toBe(true)
    })
    await remove(target, `${pods}/${name}`)
  }
}

/** Test machines have no registry, and backups have no images. */
export const loadProbeWhileRestoring = (): Promise<void> =>
  eventually(
    'the image is loaded',
    400_000,
    async () => {
      expect(await askJson<unknown[]>(['get', 'machines', clusterName])).toHaveLength(4)
      await loadProbe()
    },
    5_000,
  )

/** What every restore promises. */
export async function worksAfterRestore(): Promise<void> {
  await stillLivedIn(defined(readState().stored, 'stored value'), clusterName, 180_000)
  await mustBeWell()
  await podStartsOnEveryNode()
}
