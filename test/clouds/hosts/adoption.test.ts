import { expect, test } from 'vitest'
import { declarationOf } from '../../../src/clouds/hosts/adoption.ts'
import type { SeenCluster } from '../../../src/clouds/hosts/look.ts'
import { newNode } from '../../../src/clouds/hosts/plan.ts'
import { apiRoute } from '../../../src/plan/api-route.ts'
import { type HostNode, masterManifests } from '../../../src/plan/host-node.ts'
import type { BalancerSpec } from '../../../src/spec/types.ts'

const plain: HostNode[] = [
  { ...newNode({ name: 'a', address: '10.0.0.1' }), member: 'voter', manifests: masterManifests },
  newNode({ name: 'd', address: '10.0.0.4' }),
]

const balancerIn = (nodes: HostNode[]) => {
  const seen = { configuration: { kubernetesVersion: 'v1.37.3' }, nodes } as unknown as SeenCluster
  return declarationOf('shop', seen, (_, address) => ({ address })).spec.balancer
}

test.each<[BalancerSpec | undefined]>([
  [undefined],
  [{ kind: 'external', address: '10.0.0.100' }],
  [{ kind: 'vip', address: '10.0.0.100' }],
  [{ kind: 'nginx', host: 'd' }],
])('another computer finds the load balancer that was chosen: %o', (balancer) => {
  const nodes = plain.map((node) => {
    const { address, ...way } = apiRoute(node, plain, ['a'], balancer)
    return { ...node, endpointAddress: address, ...way }
  })

  expect(balancerIn(nodes)).toEqual(balancer)
})

test('a name that an administrator gave to a master is no load balancer', () => {
  expect(balancerIn(plain.map((node) => ({ ...node, endpointAddress: '192.168.0.1' })))).toBeUndefined()
})
