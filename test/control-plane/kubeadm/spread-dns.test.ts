import { expect, test } from 'vitest'
import { dnsSpreader } from '../../../src/control-plane/kubeadm/agent/master/installed.ts'
import { testGate } from '../../agent/actions/test-gate.ts'

const status = { conditions: [{ type: 'Ready', status: 'True' }] }

test('one pod of CoreDNS is evicted each time that a node is added while they share one', async () => {
  const spread = dnsSpreader(testGate().gate)
  /** @param places of the pods @returns whether one was evicted */
  async function evicts(places: string, nodes: number, taints = []): Promise<boolean> {
    let isEvicted = false
    await spread({
      list: async () => ({
        items: [...places].map((nodeName) => ({ metadata: {}, spec: { nodeName }, status })),
      }),
      async each(_path, visit) {
        for (let index = 0; index < nodes; index++)
          visit({ spec: { taints: index > 0 ? taints : [] }, status })
      },
      create: async (path) => {
        isEvicted = path.endsWith('/eviction')
      },
    } as never)
    return isEvicted
  }

  expect(await evicts('aa', 1)).toBe(false)
  expect(await evicts('aa', 2, [{ key: 'node.kubernetes.io/not-ready' }])).toBe(false)
  expect(await evicts('aa', 2)).toBe(true)
  expect(await evicts('aa', 2)).toBe(false)
  expect(await evicts('aa', 3)).toBe(true)
  expect([await evicts('ab', 4), await evicts('a', 4)]).toEqual([false, false])
})
