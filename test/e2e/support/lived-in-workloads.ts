import { expect } from 'vitest'
import { ensure, get, isReady, type KubeList, type Pod, type Target } from './client.ts'
import { probeImage } from './probe.ts'
import { eventually } from './wait.ts'

/** What the parts of a lived-in cluster have in common. Each has a namespace, and its objects have the same name. */

export const createNamespace = (target: Target, name: string): Promise<void> =>
  ensure(target, '/api/v1/namespaces', { metadata: { name } })

/** The probe in one of its modes, with the volume `files` as its folder. */
export const probeContainer = (mode: 'store' | 'webhook') => ({
  name: mode,
  image: probeImage,
  imagePullPolicy: 'Never',
  args: [mode, '/files'],
  volumeMounts: [{ name: 'files', mountPath: '/files' }],
  readinessProbe: { tcpSocket: { port: 8080 }, periodSeconds: 1 },
})

/** Drains may take one pod at a time. */
export const createBudget = (target: Target, name: string): Promise<void> =>
  ensure(target, `/apis/policy/v1/namespaces/${name}/poddisruptionbudgets`, {
    metadata: { name },
    spec: { maxUnavailable: 1, selector: { matchLabels: { app: name } } },
  })

export async function readyPods(target: Target, name: string): Promise<Pod[]> {
  const path = `/api/v1/namespaces/${name}/pods?labelSelector=app%3D${name}`
  const { items } = await get<KubeList<Pod>>(target, path)
  return items.filter((pod) => isReady(pod) && !pod.metadata.deletionTimestamp)
}

export const untilReady = (target: Target, name: string, replicas: number): Promise<void> =>
  eventually(`the pods of ${name} are ready`, 90_000, async () =>
    expect(await readyPods(target, name)).toHaveLength(replicas),
  )
