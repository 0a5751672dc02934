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
