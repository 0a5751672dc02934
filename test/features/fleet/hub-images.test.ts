import { expect, onTestFinished, test } from 'vitest'
import { architectures } from '../../../src/assets/architecture.ts'
import { engineRecipe, imageOf } from '../../../src/assets/fleet.ts'
import { marks } from '../../../src/features/fleet/engine-api.ts'
import { nodesWithoutImages, programsOf } from '../../../src/features/fleet/operations/hub-images.ts'
import { fleetTraits } from '../../../src/features/fleet/traits.ts'
import { masterLabel } from '../../../src/kube/kubeadm/nodes.ts'
import { writeCluster } from '../../../src/spec/write.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { declarationWith } from '../../core/healing/declared.ts'
import { declare, testOperation } from '../../operations/support.ts'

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

const nodeOf = (architecture: string, status: string, labels = {}) => ({
  metadata: { labels },
  status: { nodeInfo: { architecture }, conditions: [{ type: 'Ready', status }] },
})

const engineImageFor = async (items: object[]): Promise<string> => (await programsFor(items)).engineImage

/** @param abilities what the hub's cloud can do in addition */
async function programsFor(items: object[], abilities = {}) {
  const { operation: plain, remove } = testOperation()
  onTestFinished(remove)
  const operation = { ...plain, cloud: async () => ({ ...(await plain.cloud('local')), ...abilities }) }
  await operation.store.put(keys.clusterSpec('try'), writeCluster(declare().cluster))
  const session = {
    operation,
    traits: new Map([['try', { isLocal: false }]]),
    reached: new Map([['try', { api: { list: async () => ({ items }) } }]]),
  }
  return programsOf(session as never, { hub: 'try' } as never)
}

test.each(architectures)('a hub of %s machines gets their images while no node is Ready', async (arch) => {
  expect(await engineImageFor([{}, nodeOf(arch, 'Unknown')])).toBe(imageOf(engineRecipe(arch)))
})

test('a leftover node does not decide the architecture, but a second Ready one is refused', async () => {
  const ready = nodeOf('arm64', 'True')

  expect(await engineImageFor([nodeOf('amd64', 'Unknown'), ready])).toBe(imageOf(engineRecipe('arm64')))
  await expect(engineImageFor([nodeOf('amd64', 'True'), ready])).rejects.toThrow(/amd64 and arm64/)
})

test("a hub without nodes does not get the workstation's images", async () => {
  await expect(engineImageFor([])).rejects.toMatchObject({ code: 'cluster-not-ready' })
})

test("where only masters get the images, the engine selects their architecture and ignores the workers'", async () => {
  const ofMasters = { [masterLabel]: '' }
  const nodes = [nodeOf('arm64', 'True', ofMasters), nodeOf('amd64', 'True')]

  expect(await programsFor(nodes, { upload: async () => {} })).toMatchObject({
    engineImage: imageOf(engineRecipe('arm64')),
    nodeSelector: { ...ofMasters, 'kubernetes.io/arch': 'arm64' },
  })
})
