import { expect, test } from 'vitest'
import { marks } from '../../../src/features/fleet/engine-api.ts'
import { nodesWithoutImages } from '../../../src/features/fleet/operations/hub-images.ts'
import { fleetTraits } from '../../../src/features/fleet/traits.ts'
import { masterLabel } from '../../../src/kube/kubeadm/nodes.ts'
import { declarationWith } from '../../core/healing/declared.ts'

test.each([
  ['before a failover', 'abc', ['c']],
  ['after the spare has replaced one', 'abd', ['d']],
])("a hub's masters need the images %s", async (_, masters, expected) => {
  const images = { [marks.images]: 'digest' }
  const items = [...'abcde'].map((name) => ({
    metadata: {
      name,
      labels: { ...(masters.includes(name) && { [masterLabel]: '' }), ...('ab'.includes(name) && images) },
    },
    status: { conditions: [{ type: 'Ready', status: 'True' }] },
  }))
  const api = {
    list: async () => ({ items }),
    tryGet: async () => ({ spec: { template: { spec: { nodeSelector: images } } } }),
  }
  const session = {
    traits: new Map([['hub', fleetTraits(declarationWith('abc+d').cluster.spec)]]),
    reached: new Map([['hub', { api }]]),
  }

  expect(await nodesWithoutImages(session as never, { hub: 'hub' } as never)).toEqual(expected)
})
