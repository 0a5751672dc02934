import { expect, test } from 'vitest'
import type { AgentContext } from '../../src/agent/context.ts'
import { asCreated, nodeFacts } from '../../src/agent/facts.ts'
import type { Identity } from '../../src/agent/instance-provider.ts'
import { noSettings } from '../../src/state/store/settings.ts'
import { declare } from '../operations/support.ts'

const identity = {
  ...{ cluster: 'try', group: 'nodes', machineId: 'nodes-1', zone: 'a', address: '10.0.0.2' },
  kubernetesVersion: '1.36.3',
  settings: { nodeLabels: { disk: 'fast' }, taints: ['gpu=yes:NoSchedule'] },
}

test('a node has the labels and taints that its machine was created with', async () => {
  const facts = await nodeFacts({ identity, settings: noSettings } as unknown as AgentContext)
  expect(facts.nodeLabels).toEqual({ 'holdfast.dev/group': 'nodes', disk: 'fast' })
  expect(facts.taints).toEqual(['gpu=yes:NoSchedule'])
})

test.each([
  [{ size: 0 }, []],
  [{ size: 2 }, ['node-role.kubernetes.io/control-plane=:NoSchedule']],
  [{ size: 0, maxSize: 2 }, ['node-role.kubernetes.io/control-plane=:NoSchedule']],
])('a master beside the workers %j registers with the taints %j', async (sizes, taints) => {
  const groups = [
    { role: 'master', size: 1, nodeLabels: {}, taints: [] },
    { role: 'node', ...sizes },
  ].map((spec, index) => ({ key: `${index}`, stored: { value: JSON.stringify({ spec }), revision: 1 } }))
  const store = { recallAll: async () => groups }

  const facts = await nodeFacts({
    identity: { ...identity, role: 'master', settings: { nodeLabels: {}, taints: [] } },
    store,
    settings: noSettings,
    cluster: { spec: { cloud: 'aws' } },
  } as unknown as AgentContext)

  expect(facts.taints).toEqual(taints)
})

test('a machine keeps the version, names, quotas and pod security that it was created with', () => {
  const { cluster } = declare({ name: 'try', cloud: 'local' })
  const changed = { ...cluster.spec, api: { port: 6443, dnsName: 'new.example.com', extraNames: ['b'] } }
  const settings = {
    apiNames: ['a.example.com'],
    etcdQuotaBytes: { main: 1, events: 2 },
    podSecurity: 'baseline',
  }

  const { spec } = asCreated({ ...cluster, spec: { ...changed, kubernetesVersion: '1.37.3' } }, {
    ...identity,
    settings: { ...identity.settings, ...settings },
  } as unknown as Identity)

  expect(spec.kubernetesVersion).toBe('1.36.3')
  expect(spec.api).toEqual({ port: 6443, extraNames: ['a.example.com'] })
  expect(spec.podSecurity).toBe('baseline')
  expect([spec.etcd.main.quotaBytes, spec.etcd.events.quotaBytes]).toEqual([1, 2])
})
