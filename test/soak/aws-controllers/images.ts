import { copyFileSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type GoBuild, goBuild, goIngredients } from '../../../src/assets/go-build.ts'
import type { Recipe } from '../../../src/assets/recipe.ts'
import { addonContainers } from '../../aws-emulator/stand-ins.ts'
import { writeFolderImage } from '../../e2e/support/folder-image.ts'
import { defined } from '../../e2e/support/wait.ts'
import { folderOf } from '../charts/support.ts'

/**
 * Test machines reach no registry, so the add-ons' controllers are built from their Go modules. They share one module,
 * so that each library compiles once, in the newest version that any of them requires.
 */

const module = join(import.meta.dirname, 'module')

/** The module of each container's program. */
const sources = {
  'aws-cloud-controller-manager': 'k8s.io/cloud-provider-aws',
  'ebs-plugin': 'github.com/kubernetes-sigs/aws-ebs-csi-driver',
  'csi-provisioner': 'github.com/kubernetes-csi/external-provisioner/v6',
  'csi-attacher': 'github.com/kubernetes-csi/external-attacher/v4',
  'csi-resizer': 'github.com/kubernetes-csi/external-resizer/v2',
}

const programs: GoBuild = {
  module,
  packages: Object.entries(sources).map(([name, path]) =>
    name === 'ebs-plugin' ? `${path}/cmd` : `${path}/cmd/${name}`,
  ),
  renames: { cmd: 'ebs-plugin' },
}

const recipe: Recipe = {
  name: 'aws-controllers',
  version: '1',
  title: "AWS's controllers",
  ingredients: goIngredients(programs),
  build: (dir, making) => goBuild(programs, dir, making),
}

export const controllerPrograms = (): Promise<string> => folderOf(recipe)

/** @throws Error if the add-on has another version than the one that is built. */
function referenceOf(name: string, path: string): string {
  const { image } = defined(
    addonContainers().find((one) => one.name === name),
    `container ${name}`,
  )
  if (!readFileSync(join(module, 'go.mod'), 'utf8').includes(`\t${path} ${image.split(':').at(-1)} `))
    throw new Error(`The add-on runs ${image}. Require that version of ${path} in ${module}.`)
  return image
}

/** Pods do not inherit their machine's environment, so the images have the emulator's address. */
export async function writeControllerImages(dir: string, endpoint: string): Promise<string[]> {
  const built = await controllerPrograms()
  const archives: string[] = []
  for (const [name, path] of Object.entries(sources)) {
    const root = join(dir, name, 'root')
    mkdirSync(root, { recursive: true })
    copyFileSync(join(built, name), join(root, name))
    const settings = { Entrypoint: [`/${name}`], Env: [`AWS_ENDPOINT_URL=${endpoint}`] }
    archives.push(
      await writeFolderImage(join(dir, name), referenceOf(name, path), { 'layer.tar': root }, [], settings),
    )
    rmSync(root, { recursive: true })
  }
  return archives
}
