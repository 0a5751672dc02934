import { join } from 'node:path'
import { architecture } from '../../src/assets/architecture.ts'
import { goBuild, goIngredients } from '../../src/assets/go-build.ts'
import { layerOf } from '../../src/assets/images.ts'
import { writeImage } from '../../src/assets/oci-image.ts'
import { obtain, type Recipe } from '../../src/assets/recipe.ts'
import { assetContext } from '../../src/assets/resolve.ts'
import { silent } from '../../src/base/events.ts'
import { loadBalancer } from '../../src/clouds/aws/addons/load-balancer.ts'
import { storage } from '../../src/clouds/aws/addons/storage.ts'
import type { DaemonSet } from '../../src/kube/api/objects.ts'
import { declare } from '../operations/support.ts'

const program = { module: join(import.meta.dirname, 'stand-in'), packages: ['.'], ownFiles: ['main.go'] }

const recipe: Recipe = {
  name: 'aws-stand-in',
  version: '1',
  title: "A stand-in for AWS's controllers",
  ingredients: goIngredients(program),
  build: (dir, making) => goBuild(program, dir, making),
}

export const addonContainers = () =>
  [storage, loadBalancer]
    .flatMap((addon) => addon.manifests(declare().cluster))
    .flatMap(({ spec }) => (spec as DaemonSet['spec'])?.template?.spec?.containers ?? [])

/**
 * Test machines reach no registry, and `validate` fails while a system pod cannot start. This image has the names of all
 * images of the AWS add-ons, and does none of their work.
 */
export async function writeStandIns(cache: string, file: string): Promise<string> {
  const [reference, ...aliases] = new Set(addonContainers().map(({ image }) => image))
  const { dir } = await obtain(recipe, await assetContext({ cache, report: silent, sites: false }))
  const layer = await layerOf([['stand-in', join(dir, 'stand-in')]])
  await writeImage(
    { reference, aliases, architecture: architecture(), layer, entrypoint: ['/stand-in'] },
    file,
  )
  return file
}
