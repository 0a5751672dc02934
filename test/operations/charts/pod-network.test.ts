import { expect, test } from 'vitest'
import { podNetworkErrors } from '../../../src/operations/charts/pod-network.ts'

const nodeOf = (name: string, status: string, message?: string) => ({
  metadata: { name },
  status: { conditions: [{ type: 'Ready', status, message }] },
})

const daemonSetOf = (name: string, path: string, numberReady: number) => ({
  metadata: { name },
  spec: { template: { spec: { hostNetwork: true, volumes: [{ hostPath: { path } }] } } },
  status: { desiredNumberScheduled: 2, updatedNumberScheduled: 2, numberReady },
})

const errorsOf = (nodes: object[], daemonSets: object[]) =>
  podNetworkErrors({
    list: async (path) => ({ items: path.includes('/nodes') ? nodes : daemonSets }),
  } as never)

const ready = [nodeOf('a', 'True'), nodeOf('b', 'True')]

test('a pod network that an operator runs must be ready, even if every node is', async () => {
  expect(await errorsOf(ready, [daemonSetOf('network', '/etc/cni/net.d', 1)])).toEqual([
    expect.stringMatching(/network .*1 of 2/),
  ])
  expect(await errorsOf(ready, [daemonSetOf('network', '/etc/cni/net.d', 2)])).toEqual([])
})

test('other DaemonSets are not the pod network', async () => {
  expect(await errorsOf(ready, [daemonSetOf('logs', '/var/log', 0)])).toEqual([])
})

test('before the DaemonSet exists, the nodes that wait for it are named', async () => {
  const nodes = [
    nodeOf('a', 'False', 'cni plugin not initialized'),
    nodeOf('b', 'Unknown', 'kubelet stopped'),
  ]

  expect(await errorsOf(nodes, [])).toEqual([expect.stringMatching(/^a /)])
})
