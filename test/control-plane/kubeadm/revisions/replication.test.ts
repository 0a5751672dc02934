import { beforeEach, expect, test } from 'vitest'
import {
  publishedRevisions,
  replicate,
} from '../../../../src/control-plane/kubeadm/agent/settings/replication.ts'

let etcd: Map<string, string>
const client = {
  range: async (prefix) => ({
    items: [...etcd.keys()].filter((key) => key.startsWith(prefix)).map((key) => ({ key })),
  }),
  get: async (key) => ({ value: etcd.get(key) }),
  put: async (key, value) => etcd.set(key, value),
  delete: async (key) => etcd.delete(key),
}

async function exchange(revision: number, fields = {}) {
  const read = async () => `password ${revision}`
  const file = {
    lineage: 'one',
    kind: 'spec',
    revision,
    read,
    secret: { name: 'ca', secret: 'CA key' },
    ...fields,
  }
  return replicate(client, file, await publishedRevisions(client, file))
}

beforeEach(() => {
  etcd = new Map()
})

test('the highest revision wins, even after etcd is restored', async () => {
  await exchange(9)
  const snapshot = new Map(etcd)
  await exchange(10)
  etcd = snapshot

  expect(await exchange(10)).toBeUndefined()

  expect(await exchange(9)).toBe('password 10')
  expect([...etcd.keys()]).toEqual(['/holdfast/spec/one/ca/spec/10'])
})

test('what is left from before a release is ignored', async () => {
  await exchange(7, { lineage: 'released' })

  expect(await exchange(1)).toBeUndefined()
})

test('after a CA rotation, a host is not behind a file that it cannot decrypt', async () => {
  await exchange(3)

  expect(await exchange(2, { secret: { name: 'new', secret: 'new CA key' } })).toBeUndefined()
})

test('access to etcd is not enough to read a file, or to pass an old one off as new', async () => {
  await exchange(2)
  const [value] = etcd.values()
  expect(atob(value)).not.toContain('password')
  await expect(exchange(1, { secret: { name: 'ca', secret: 'a guess' } })).rejects.toThrow()

  etcd.set('/holdfast/spec/one/ca/spec/9', value)

  await expect(exchange(3)).rejects.toThrow()
})
