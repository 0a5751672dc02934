import { cpSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { type GoBuild, goBuild, goIngredients } from '../../../src/assets/go-build.ts'
import { debianRootRecipe } from '../../../src/assets/machine-root.ts'
import type { Recipe } from '../../../src/assets/recipe.ts'
import { writeFolderImage } from '../../e2e/support/folder-image.ts'
import { folderOf } from '../charts/support.ts'

/** Test machines reach no registry, so one image has Debian's PostgreSQL and two programs built from their Go modules. */

const reference = 'holdfast.dev/applications:1'
const module = join(import.meta.dirname, 'module')
const localPath = 'github.com/rancher/local-path-provisioner'

const programs: GoBuild = {
  module,
  packages: [localPath, './cert-manager'],
  ownFiles: ['cert-manager/main.go'],
}

const programsRecipe: Recipe = {
  name: 'applications',
  version: '1',
  title: 'cert-manager and local-path-provisioner',
  ingredients: goIngredients(programs),
  build: (dir, making) => goBuild(programs, dir, making),
}

const rootRecipe = debianRootRecipe('postgresql-root', "Root of PostgreSQL's image", ['postgresql-15'])

/** The JIT compiler, Perl and Debian's empty database would double the image. */
const unused = ['libLLVM*', 'libz3*', 'llvmjit*', 'bitcode', '*perl*', './var/lib/postgresql/15', './dev/*']

export async function writeApplicationsImage(dir: string): Promise<string> {
  const own = join(dir, 'own')
  mkdirSync(own, { recursive: true })
  cpSync(await folderOf(programsRecipe), join(own, 'usr/bin'), { recursive: true })
  return writeFolderImage(
    dir,
    reference,
    { 'debian.tar': await folderOf(rootRecipe), 'own.tar': own },
    unused,
  )
}

async function inSources(name: string, path: string): Promise<string> {
  const { stdout } = await execa('go', ['mod', 'download', '-json', name], { cwd: module })
  return join(JSON.parse(stdout).Dir, path)
}

export const certManagerCrds = (): Promise<string> =>
  inSources('github.com/cert-manager/cert-manager', 'deploy/crds')

/** The project's own manifest, with our image for the provisioner and its helper pods. */
export async function localPathManifest(): Promise<string> {
  const file = await inSources(localPath, 'deploy/local-path-storage.yaml')
  return readFileSync(file, 'utf8').replace(/image: .*/g, `image: ${reference}`)
}

export const certManagerBinary = async (): Promise<string> =>
  join(await folderOf(programsRecipe), 'cert-manager')

export const shopFile = join(import.meta.dirname, 'shop.yaml')
