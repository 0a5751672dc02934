import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { componentVersions } from '../../src/assets/versions.ts'
import { kubernetes } from '../../src/base/constants.ts'
import { get, nodes, targetOf } from './support/client.ts'
import { nothingLost } from './support/expectations.ts'
import { holdfast, mustRun } from './support/holdfast.ts'
import { clusterName } from './support/place.ts'
import { mustBeWell, sharedCluster } from './support/state.ts'
import { eventually } from './support/wait.ts'
import { startWriter } from './support/writer.ts'

const other = 'other-version'
const [older, newer] = kubernetes.supportedVersions
const buildMs = 3_600_000

const versionsIn = async (cluster: string) =>
  new Set((await nodes(targetOf(cluster))).map(({ status }) => status.nodeInfo.kubeletVersion))

interface Workload {
  spec: { template: { spec: { containers: { image: string }[] } } }
}

const imageOf = async (path: string): Promise<string | undefined> => {
  const { spec } = await get<Workload>(targetOf(other), `/apis/apps/v1/namespaces/kube-system/${path}`)
  return spec.template.spec.containers[0]?.image
}

describe('beside the shared cluster', () => {
  beforeAll(async () => {
    await mustRun(['assets', 'fetch', '--kubernetes-version', older], buildMs)
    await sharedCluster()
  }, buildMs)
  afterAll(async () => {
    await holdfast(['delete', 'cluster', other, '--yes'])
  })

  test('a cluster of the older supported version works', async () => {
    const flags = ['--masters', '1', '--workers', '1', '--zones', 'a', '--kubernetes-version', older]
    await mustRun(['up', other, ...flags])

    await mustBeWell(other)
    expect(await versionsIn(other)).toEqual(new Set([`v${older}`]))
    expect(await versionsIn(clusterName)).toEqual(new Set([`v${kubernetes.defaultVersion}`]))
  })

  test('it becomes one of the newer version, with all that was written', async () => {
    const writer = await startWriter(targetOf(other))

    await mustRun(['upgrade', 'cluster', other, '--kubernetes-version', newer, '--yes'], 400_000)

    nothingLost(await writer.stop(), 50)
    // Agents remove the former worker's node, and then replace kube-proxy and CoreDNS.
    await eventually('everything has the new version', 60_000, async () => {
      expect(await versionsIn(other)).toEqual(new Set([`v${newer}`]))
      expect(await imageOf('daemonsets/kube-proxy')).toMatch(`:v${newer}`)
      expect(await imageOf('deployments/coredns')).toMatch(`:v${componentVersions(newer).coredns}`)
    })
    expect((await holdfast(['upgrade', 'cluster', other, '--kubernetes-version', older, '--yes'])).code).toBe(
      2,
    )
  })
})
