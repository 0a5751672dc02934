import { expect, test } from 'vitest'
import { poolObserver } from '../../../../src/control-plane/kubeadm/agent/healing/pool.ts'
import { memberAt } from '../seen.ts'

const hosts = [...'abc'].map((name, at) => ({ name, address: `10.0.0.${at + 1}` }))
const others = hosts.slice(1).map(({ name, address }) => memberAt(name, address))
const renamed = { ...memberAt('old-name', 'a.example.com'), id: 'a' }

test.each([
  ['keeps its port open if its member matches no name or address', [renamed, ...others], 'ours', false],
  ['closes it if the list has no member that could be its own', others, 'ours', true],
  ['closes it if its etcd belongs to another cluster', [renamed, ...others], 'other', true],
])('a master %s', async (_, members, ownClusterId, isStray) => {
  const probes = hosts.map((host) => {
    const clusterId = host.name === 'a' ? ownClusterId : 'ours'
    const serves = clusterId === 'ours' && members.some(({ id }) => id === host.name)
    return {
      ...host,
      client: { range: async () => ({ items: [] }) },
      status: { clusterId, memberId: host.name, revision: 1 },
      members: serves ? members : undefined,
    }
  })
  const observe = poolObserver({ self: 'a', masters: 3 }, () => 0)

  const found = await observe(probes, { generation: 1, clusterId: 'ours' })

  expect(found).toMatchObject({ pool: { clusterId: 'ours' }, isStray })
})

test.each([
  ['pauses healing if it has moved to another address', memberAt('a', '10.0.0.9'), true],
  ['does not if it has a name instead', memberAt('a', 'a.example.com'), false],
  ['does not before it has started', { ...memberAt('', '10.0.0.1'), clientUrls: [] }, false],
])('a member %s', async (_, member, isPaused) => {
  const probes = hosts.map((host) => ({
    ...host,
    client: { range: async () => ({ items: [] }) },
    status: host.name === 'a' ? undefined : { clusterId: 'ours', memberId: host.name, revision: 1 },
    members: host.name === 'a' ? undefined : [member, ...others],
  }))

  const { pool } = await poolObserver({ self: 'b', masters: 3 }, () => 0)(probes, {
    generation: 1,
    clusterId: 'ours',
  })

  expect(pool.stranger !== undefined).toBe(isPaused)
})
