import { expect, test } from 'vitest'
import { areAllUpgraded, clusterPhasesDone } from '../../src/agent/cluster-phases.ts'
import type { AgentContext } from '../../src/agent/context.ts'
import { type KubeApi, KubeApiError } from '../../src/controlplane/api.ts'
import { declare } from '../operations/support.ts'

const { cluster } = declare({ kubernetesVersion: '1.37.3' })
const identity = { endpoint: { address: '10.9.0.1', port: 6443 } }
const context = { cluster, identity } as AgentContext

test.each([
  [undefined, false],
  ['1.36.3/4', false],
  ['1.37.3/3', false],
  ['1.37.3/4', true],
  // The backup of another cluster was restored into this one.
  ['1.37.3/4/0123456789abcdef', false],
  // A master of the former version has the duties for a moment.
  ['1.38.0/1', true],
])('phases that ran for %s are enough: %s', async (phases, done) => {
  const api = { tryGet: async () => phases && { data: { phases } } } as unknown as KubeApi

  expect(await clusterPhasesDone(api, context)).toBe(done)
})

const node = (kubeletVersion: string, label = 'nodes') => ({
  metadata: { labels: { 'holdfast.dev/group': label } },
  status: { nodeInfo: { kubeletVersion } },
})

test.each([
  [[node('v1.37.3'), node('v1.37.3')], true],
  [[node('v1.37.3'), node('v1.36.3')], false],
  // Somebody else's node.
  [[node('v1.37.3'), node('v1.30.0', '')], true],
])('all machines are upgraded', async (items, upgraded) => {
  const api = { list: async () => ({ items }) } as unknown as KubeApi

  expect(await areAllUpgraded(api, cluster)).toBe(upgraded)
})

test('in a new cluster nobody may list nodes yet', async () => {
  const list = (reason: string) =>
    ({ list: () => Promise.reject(new KubeApiError(403, reason, 'no')) }) as unknown as KubeApi

  expect(await areAllUpgraded(list('Forbidden'), cluster)).toBe(true)
  await expect(areAllUpgraded(list('Timeout'), cluster)).rejects.toThrow('no')
})
