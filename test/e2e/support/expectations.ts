import { expect } from 'vitest'
import { componentVersions } from '../../../src/assets/versions.ts'
import { get, nodes, type Target } from './client.ts'
import { machinesOf, members } from './machines.ts'
import { eventually } from './wait.ts'
import type { Writes } from './writer.ts'

/**
 * Hosts are noisy, so these tests allow three times the limits that the bench asserts. Losing an acknowledged write
 * is never allowed.
 */
export const slack = Number(process.env.HOLDFAST_E2E_SLACK ?? 3)

/** For the soak only: `npm test` must also pass on a host that is busy with other things. */
export function inTime(ms: number, boundMs: number): void {
  expect(ms).toBeLessThan(boundMs * slack)
}

/** Nothing that was acknowledged is gone, and the client really wrote. */
export function nothingLost(writes: Writes, atLeast: number): void {
  expect(writes.lost).toEqual([])
  expect(writes.acknowledged).toBeGreaterThanOrEqual(atLeast)
}

interface EndpointSlice {
  endpoints: { addresses: string[] }[]
}

/** Nodes and the `kubernetes` Service's endpoints are those of the machines that are there, no others. */
export async function nothingStale(target: Target, timeoutMs = 60_000): Promise<void> {
  await eventually('what belongs to dead machines goes', timeoutMs, async () => {
    const masters = await machinesOf('master')
    const workers = await machinesOf('node')
    const names = (await nodes(target)).map(({ metadata }) => metadata.name)
    expect(names.sort()).toEqual([...masters, ...workers].map(({ id }) => id).sort())
    const path = '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes'
    const slice = await get<EndpointSlice>(target, path)
    expect(slice.endpoints.flatMap(({ addresses }) => addresses).sort()).toEqual(
      masters.map(({ address }) => address).sort(),
    )
  })
}

/** Name → id of the three voters of one etcd cluster, seen alike by every master. */
export async function votersOf(etcd: 'main' | 'events'): Promise<Map<string, string>> {
  const views = await Promise.all((await machinesOf('master')).map((machine) => members(machine, etcd)))
  const [first = []] = views
  for (const view of views) expect(view).toEqual(first)
  expect(first.map(({ name, learner, started }) => ({ name, learner, started }))).toEqual(
    ['a', 'b', 'c'].map((name) => ({ name, learner: false, started: true })),
  )
  return new Map(first.map(({ name, id }) => [name, id]))
}

/** Agents remove a former worker's node, and then replace kube-proxy and CoreDNS. */
export const everythingHasVersion = (target: Target, version: string): Promise<void> =>
  eventually(`everything has version ${version}`, 60_000, async () => {
    const imageOf = async (path: string) =>
      (await get(target, `/apis/apps/v1/namespaces/kube-system/${path}`)).spec.template.spec.containers[0]
        .image
    const kubelets = (await nodes(target)).map(({ status }) => status.nodeInfo.kubeletVersion)
    expect(new Set(kubelets)).toEqual(new Set([`v${version}`]))
    expect(await imageOf('daemonsets/kube-proxy')).toMatch(`:v${version}`)
    expect(await imageOf('deployments/coredns')).toMatch(`:v${componentVersions(version).coredns}`)
  })
