import { expect, test, vi } from 'vitest'
import { KubeApiError } from '../../src/controlplane/api.ts'
import { drainNode } from '../../src/controlplane/drain.ts'

const node = (name: string) => ({
  metadata: { name },
  status: { conditions: [{ type: 'Ready', status: 'True' }] },
})
const late = new KubeApiError(0, 'Timeout', 'no answer')

test('a drain continues if its first request reaches an apiserver that was just removed', async () => {
  const list = vi
    .fn()
    .mockRejectedValueOnce(late)
    .mockResolvedValueOnce({ items: [node('a'), node('b')] })
    .mockResolvedValue({ items: [] })
  const patch = vi.fn()

  await drainNode({ list, patch, create: vi.fn() }, 'b', { timeoutMs: 10_000, progress: () => {} })

  expect(patch).toHaveBeenCalledExactlyOnceWith('/api/v1/nodes/b', { spec: { unschedulable: true } })
})

test('a drain ends with the last reason if the API never answers', async () => {
  const api = { list: vi.fn().mockRejectedValue(late), patch: vi.fn(), create: vi.fn() }

  await expect(drainNode(api, 'b', { timeoutMs: 0, progress: () => {} })).rejects.toThrow('on b: no answer')
})
