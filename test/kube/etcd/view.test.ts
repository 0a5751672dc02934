import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { viewEtcd } from '../../../src/kube/etcd/view.ts'

test.each([
  ['is refused', () => Promise.reject(new Error('permission denied'))],
  ['times out', () => sleep(500).then(() => Promise.reject(new Error('timeout')))],
])('a member that serves reads has quorum, even if its status %s', async (_, status) => {
  const client = { status, memberList: async () => ({ members: [{ name: 'a' }] }) }

  const view = await viewEtcd({ of: () => client }, [{ id: 'a', address: '' }], 'main')

  expect(view).toMatchObject({ members: [{ name: 'a' }], statuses: [{ status: undefined, serves: true }] })
})
