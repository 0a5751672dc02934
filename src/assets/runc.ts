import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { withTemporaryFolder } from '../base/system/files.ts'
import { type Architecture, isNative, triplet } from './architecture.ts'
import { readFrom } from './debian/deb.ts'
import { unpackPackages, writeFiles } from './debian/programs.ts'
import { type GoBuild, goBuild, goIngredients } from './go-build.ts'
import type { HostPackage } from './host-packages.ts'
import { githubRelease } from './official.ts'
import type { BuildContext, Recipe } from './recipe.ts'
import type { ComponentVersions } from './versions.ts'

/** runc links C libraries statically. They come from Debian, so that it is the same on whichever system it is built. */
const libraries = { suite: 'bookworm', packages: ['libc6-dev', 'libseccomp-dev', 'linux-libc-dev'] } as const

const compilerFor = (arch: Architecture): HostPackage => ({
  tool: isNative(arch) ? 'gcc' : `${triplet(arch)}-gcc`,
  package: isNative(arch) ? 'gcc' : `gcc-${triplet(arch).replace('_', '-')}`,
  reason: 'compiles runc, which could not be downloaded',
})

/** containerd uses it to run containers. */
export function runcRecipe({ runc: version, architecture: arch }: ComponentVersions): Recipe {
  const build: GoBuild = {
    module: `runc-${version}`,
    packages: ['github.com/opencontainers/runc'],
    target: { os: 'linux', arch },
    // The same tags as in the Makefile of its releases.
    tags: ['seccomp', 'urfave_cli_no_docs', 'netgo', 'osusergo'],
    cgo: true,
  }
  return {
    name: 'runc',
    version,
    title: `runc ${version}`,
    architecture: arch,
    ingredients: [...goIngredients(build), JSON.stringify(libraries)],
    release: githubRelease('opencontainers/runc', version, arch, 'runc.ARCH', 'runc.sha256sum', ['runc']),
    tools: [compilerFor(arch)],
    cost: { processorSeconds: 45, packages: 250 },
    build: async (dir, context) => {
      await withTemporaryFolder(join(tmpdir(), 'holdfast-sysroot-'), async (sysroot) => {
        await fillSysroot(sysroot, arch, context)
        await goBuild(build, dir, { ...context, env: { ...context.env, ...cgoSettings(sysroot, arch) } })
      })
    },
  }
}

async function fillSysroot(sysroot: string, arch: Architecture, context: BuildContext): Promise<void> {
  const { tree } = await unpackPackages(libraries, arch, context)
  const needed = [...tree.keys()].filter((path) => /^\/usr\/include\/|\.[ao]$/.test(path))
  await writeFiles(
    sysroot,
    needed.flatMap((path) => {
      const content = readFrom(tree, path)
      return content ? [[path, content] as const] : []
    }),
  )
}

/** gcc looks next to itself before it looks in the sysroot, and would find the host's libraries there. */
function cgoSettings(sysroot: string, arch: Architecture): NodeJS.ProcessEnv {
  const folder = join(sysroot, 'usr/lib', triplet(arch))
  const quoted = (...flags: string[]): string => flags.map((flag) => `"${flag}"`).join(' ')
  return {
    CC: compilerFor(arch).tool,
    CGO_CPPFLAGS: quoted(`--sysroot=${sysroot}`, `-I${join(sysroot, 'usr/include', triplet(arch))}`),
    CGO_CFLAGS: '-O2',
    CGO_LDFLAGS: quoted(`--sysroot=${sysroot}`, `-B${folder}`, `-L${folder}`, '-lseccomp', '-static-pie'),
    // It would describe the host's libseccomp.
    PKG_CONFIG: 'true',
  }
}
