import { copyFileSync, cpSync, mkdirSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { parse } from 'yaml'
import { type GoBuild, goBuild, goIngredients } from '../../../src/assets/go-build.ts'
import { debianRootRecipe } from '../../../src/assets/machine-root.ts'
import type { Recipe } from '../../../src/assets/recipe.ts'
import { writeFolderImage } from '../../e2e/support/folder-image.ts'
import { folderOf } from '../charts/support.ts'

/** Test machines reach no registry, so Cilium is built from its Go module, which also has the chart and the BPF sources. */

const cilium = 'github.com/cilium/cilium'
const module = join(import.meta.dirname, 'module')
export const version = '1.20.2'
const reference = `holdfast.dev/cilium:v${version}`

const programs: GoBuild = {
  module,
  packages: [
    'daemon',
    'operator',
    'cilium-dbg',
    'cilium-health/responder',
    'plugins/cilium-cni',
    'tools/mount',
    'tools/sysctlfix',
  ].map((path) => `${cilium}/${path}`),
  tags: ['ipam_provider_operator'],
  variables: { [`${cilium}/pkg/version.ciliumVersion`]: version },
  renames: {
    daemon: 'cilium-agent',
    operator: 'cilium-operator-generic',
    responder: 'cilium-health-responder',
    mount: 'cilium-mount',
    sysctlfix: 'cilium-sysctlfix',
  },
}

const programsRecipe: Recipe = {
  name: 'cilium',
  version,
  title: `Cilium ${version}`,
  ingredients: goIngredients(programs),
  build: (dir, making) => goBuild(programs, dir, making),
}

/** The agent compiles its BPF programs on each node. Cilium's own image has this version of clang too. */
const rootRecipe = debianRootRecipe('cilium-root', "Root of Cilium's image", [
  'bpftool',
  'clang-19',
  'iproute2',
  'ipset',
  'iptables',
  'kmod',
])

async function sources(): Promise<string> {
  const { stdout } = await execa('go', ['mod', 'download', '-json', cilium], { cwd: module })
  return JSON.parse(stdout).Dir
}

export const chartFolder = async (): Promise<string> => join(await sources(), 'install/kubernetes/cilium')

/** runc refuses a container that asks for a capability that this host lacks. Since Linux 5.11, BPF needs no higher limits. */
function capabilitiesFor(folder: string) {
  const bounding = BigInt(`0x${/CapBnd:\s*(\w+)/.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]}`)
  const sysResource = 1n << 24n
  if (bounding & sysResource) return {}
  const { capabilities } = parse(readFileSync(join(folder, 'values.yaml'), 'utf8')).securityContext
  return Object.fromEntries(
    Object.entries(capabilities).map(([name, list]) => [name, list.filter((one) => one !== 'SYS_RESOURCE')]),
  )
}

/** The chart's values for the image that is built here. */
export async function builtValues() {
  const image = { override: reference, pullPolicy: 'Never' }
  return {
    image,
    operator: { image },
    securityContext: { capabilities: capabilitiesFor(await chartFolder()) },
  }
}

/** Puts Cilium's files where the chart's commands expect them. */
async function install(root: string): Promise<void> {
  const from = await sources()
  cpSync(await folderOf(programsRecipe), join(root, 'usr/bin'), { recursive: true })
  mkdirSync(join(root, 'opt/cni/bin'), { recursive: true })
  renameSync(join(root, 'usr/bin/cilium-cni'), join(root, 'opt/cni/bin/cilium-cni'))
  symlinkSync('cilium-dbg', join(root, 'usr/bin/cilium'))
  symlinkSync('clang-19', join(root, 'usr/bin/clang'))
  cpSync(join(from, 'bpf'), join(root, 'var/lib/cilium/bpf'), { recursive: true })
  const scripts = {
    'init-container.sh': 'images/cilium',
    'install-plugin.sh': 'plugins/cilium-cni',
    'cni-uninstall.sh': 'plugins/cilium-cni',
  }
  for (const [name, folder] of Object.entries(scripts))
    copyFileSync(join(from, folder, name), join(root, name))
  await execa('chmod', ['755', ...Object.keys(scripts)], { cwd: root })
}

/** Compilers and headers for other targets, which would double the image. */
const unused = ['./usr/lib/gcc', './usr/include', '*.a']

/** Writes one image for agent and operator. */
export async function writeCiliumImage(dir: string): Promise<string> {
  const own = join(dir, 'own')
  mkdirSync(own, { recursive: true })
  await install(own)
  const layers = { 'debian.tar': await folderOf(rootRecipe), 'cilium.tar': own }
  const image = await writeFolderImage(dir, reference, layers, unused)
  rmSync(own, { recursive: true })
  return image
}
