import { readFile } from 'node:fs/promises'
import { expect, onTestFinished, test } from 'vitest'
import { architectures } from '../../src/assets/architecture.ts'
import { busyboxArchive, busyboxRecipe } from '../../src/assets/busybox.ts'
import { publishAsset } from '../../src/assets/cache.ts'
import { writeImage } from '../../src/assets/oci-image.ts'
import { assetId } from '../../src/assets/recipe.ts'
import { busyboxImage } from '../../src/base/constants.ts'
import { toSmokeTestNode } from '../../src/kube/smoke-test/nodes.ts'
import { loadBusybox } from '../../src/operations/cluster/smoke-test.ts'
import { testOperation } from './support.ts'

test('each node gets the image for its own architecture, or none', async () => {
  const { operation, cloud, events, remove } = testOperation()
  onTestFinished(remove)
  for (const architecture of architectures)
    await publishAsset(operation.home.cache, assetId(busyboxRecipe(architecture)), async (dir) => {
      await writeImage({ reference: busyboxImage, architecture, layer: [] }, busyboxArchive(dir))
      return 'built'
    })
  const reported = { server: 'amd64', graviton: 'arm64', raspberry: 'arm' }
  const received: Record<string, string> = {}
  cloud.inventory.machines = Object.keys(reported).map((id) => ({ id, state: 'running' }))
  cloud.host = async (id) => ({
    async upload(archive) {
      received[id] = /"architecture":"(\w+)"/.exec(await readFile(archive, 'latin1'))[1]
    },
    run: async () => ({ stdout: `unpacking ${busyboxImage}` }),
  })
  const nodes = Object.entries(reported).map(([name, architecture]) =>
    toSmokeTestNode({ metadata: { name }, status: { nodeInfo: { architecture } } }),
  )

  await loadBusybox(operation, { name: 'try', cloud } as never, nodes)

  expect(received).toEqual({ server: 'amd64', graviton: 'arm64' })
  expect(events.filter(({ type }) => type === 'warning')).toMatchObject([
    { message: expect.stringMatching(/\barm\b/) },
  ])
})
