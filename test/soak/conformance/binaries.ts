import { join } from 'node:path'
import { execa } from 'execa'
import { kubernetesVariables } from '../../../src/assets/catalog.ts'
import { type GoBuild, goBuild, goIngredients } from '../../../src/assets/go-build.ts'
import type { Recipe } from '../../../src/assets/recipe.ts'

const module = join(import.meta.dirname, 'module')
/** The version of Kubernetes in `module`. */
export const version = '1.37.3'
const variables = kubernetesVariables(version)

const builds: GoBuild[] = [
  { module, variables, packages: ['k8s.io/kubernetes/test/e2e'], tests: true },
  {
    module,
    variables,
    packages: [
      'github.com/onsi/ginkgo/v2/ginkgo',
      'k8s.io/kubernetes/test/images/agnhost',
      'k8s.io/kubernetes/test/images/nonewprivs',
      'k8s.io/sample-apiserver',
    ],
  },
]

/** `e2e.test`, its runner, and the Go binaries of its images. */
export const suiteRecipe: Recipe = {
  name: 'conformance',
  version,
  title: `Conformance suite of Kubernetes ${version}`,
  ingredients: builds.flatMap(goIngredients),
  async build(dir, context) {
    for (const build of builds) await goBuild(build, dir, context)
  },
}

/** The root of Kubernetes' source tree. */
export async function kubernetesSource(): Promise<string> {
  const { stdout } = await execa('go', ['mod', 'download', '-json', 'k8s.io/kubernetes'], { cwd: module })
  return JSON.parse(stdout).Dir
}
