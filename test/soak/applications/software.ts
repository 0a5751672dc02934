import { cpSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { architecture } from '../../../src/assets/architecture.ts'
import { type GoBuild, goBuild, goIngredients } from '../../../src/assets/go-build.ts'
import { debianRootRecipe } from '../../../src/assets/machine-root.ts'
import type { Recipe } from '../../../src/assets/recipe.ts'
import { writeFolderImage } from '../../e2e/support/folder-image.ts'
import { folderOf } from '../charts/support.ts'

/** Test machines reach no registry, so the images have Debian's PostgreSQL and programs built from their Go modules. */

const reference = 'holdfast.dev/applications:1'
const module = join(import.meta.dirname, 'module')
const localPath = 'github.com/rancher/local-path-provisioner'

const programs: GoBuild = {
  module,
  packages: [localPath, './cert-manager'],
  ownFiles: ['cert-manager/main.go'],
}

const recipeOf = (name: string, title: string, build: GoBuild): Recipe => ({
  name,
  version: '1',
  title,
  ingredients: goIngredients(build),
  build: (dir, making) => goBuild(build, dir, making),
})

const programsRecipe = recipeOf('applications', 'cert-manager and local-path-provisioner', programs)

/** It has a module of its own, because it needs other versions of Kubernetes' libraries. */
const operator = { name: 'github.com/cloudnative-pg/cloudnative-pg', version: '1.31.0' }
const operatorModule = join(import.meta.dirname, 'cloudnative-pg')
const operatorRecipe = recipeOf('cloudnative-pg', 'CloudNativePG', {
  module: operatorModule,
  packages: [`${operator.name}/cmd/manager`],
})

/** CloudNativePG takes PostgreSQL's version from the tag. */
export const databaseImage = 'holdfast.dev/cloudnative-pg:15'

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

/** One image for CloudNativePG's operator and instances, and for the provisioner. */
export async function writeDatabaseImage(dir: string): Promise<string> {
  const own = join(dir, 'own')
  const manager = `operator/manager_${architecture()}`
  cpSync(join(await folderOf(operatorRecipe), 'manager'), join(own, manager))
  symlinkSync(manager, join(own, 'manager'))
  const provisioner = 'local-path-provisioner'
  cpSync(join(await folderOf(programsRecipe), provisioner), join(own, 'usr/bin', provisioner))
  return writeFolderImage(
    dir,
    databaseImage,
    { 'debian.tar': await folderOf(rootRecipe), 'own.tar': own },
    unused,
  )
}

export async function postgresUser(): Promise<{ postgresUID: number; postgresGID: number }> {
  const users = readFileSync(join(await folderOf(rootRecipe), 'etc/passwd'), 'utf8')
  const [, uid, gid] = /^postgres:x:(\d+):(\d+)/m.exec(users)
  return { postgresUID: Number(uid), postgresGID: Number(gid) }
}

/** The project's own manifest, with our image. */
export async function operatorManifest(): Promise<string> {
  const file = await inSources(operator.name, `releases/cnpg-${operator.version}.yaml`, operatorModule)
  return readFileSync(file, 'utf8')
    .replaceAll(`ghcr.io/cloudnative-pg/cloudnative-pg:${operator.version}`, databaseImage)
    .replace('imagePullPolicy: Always', 'imagePullPolicy: Never')
}

async function inSources(name: string, path: string, cwd = module): Promise<string> {
  const { stdout } = await execa('go', ['mod', 'download', '-json', name], { cwd })
  return join(JSON.parse(stdout).Dir, path)
}

export const certManagerCrds = (): Promise<string> =>
  inSources('github.com/cert-manager/cert-manager', 'deploy/crds')

/** The project's own manifest, with our image for the provisioner and its helper pods. */
export async function localPathManifest(image = reference): Promise<string> {
  const file = await inSources(localPath, 'deploy/local-path-storage.yaml')
  return readFileSync(file, 'utf8').replace(/image: .*/g, `image: ${image}`)
}

export const certManagerBinary = async (): Promise<string> =>
  join(await folderOf(programsRecipe), 'cert-manager')

export const shopFile = join(import.meta.dirname, 'shop.yaml')
