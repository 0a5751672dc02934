import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { type Architecture, architecture } from '../../../src/assets/architecture.ts'
import { binariesRecipe, binariesRoot } from '../../../src/assets/debian/binaries.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import { assetContext } from '../../../src/assets/resolve.ts'
import { once } from '../../../src/base/once.ts'
import { home } from '../../e2e/support/place.ts'

/** An arm64 host would have to emulate its own emulator. */
export const isEmulated = architecture() !== 'arm64'

/** Other tests search the shared cache for binaries, and must not find these. */
export const arm64Cache = join(home().cache, 'tests', 'arm64')

export const arm64Context = () => assetContext({ cache: arm64Cache, report: () => {}, sites: false })

async function fromDebian(name: string, arch: Architecture, programs: string[]): Promise<string> {
  const recipe = binariesRecipe({ name, title: name, suite: 'bookworm', packages: [name], programs }, arch)
  return binariesRoot((await obtain(recipe, await arm64Context())).dir)
}

/** It is only unpacked, because installing the package would register it for the whole host. */
const qemu = once(async () => {
  const program = '/usr/bin/qemu-aarch64-static'
  return join(await fromDebian('qemu-user-static', architecture(), [program]), program)
})

/** A root directory with the loader, and the parts of libc6 and libstdc++6 that Node needs. */
export const nodeLibraries = once(() =>
  fromDebian(
    'libstdc++6',
    'arm64',
    ['libstdc++.so.6', 'libdl.so.2', 'libpthread.so.0'].map((name) => `/usr/lib/aarch64-linux-gnu/${name}`),
  ),
)

/** Matches the ELF header of an arm64 program. With `F`, the kernel keeps qemu open, so it works in any root. */
const handlerFor = (program: string): string =>
  String.raw`:arm64:M::\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\xb7\x00:\xff\xff\xff\xff\xff\xff\xff\x00\xff\xff\xff\xff\xff\xff\xff\xff\xfe\xff\xff\xff:${program}:F`

/** The shell stays process 1, where qemu would hang instead of dying from its program's signal. */
const setUp = `
  mount -t binfmt_misc none /proc/sys/fs/binfmt_misc || { echo 'This test needs Linux 6.7' >&2; exit 1; }
  printf %s "$1" >/proc/sys/fs/binfmt_misc/register
  mount -t proc none "$2/proc"
  mount --rbind /dev "$2/dev"
  [ -z "$3" ] || ip link set lo up
  root=$2
  shift 3
  ulimit -c 0
  chroot "$root" "$@"
  exit`

interface Options {
  /** For servers on this host's loopback. By default, the command has only a loopback of its own. */
  sharesNetwork?: boolean
  input?: string
}

/**
 * Runs a command in `root`, where arm64 programs start under qemu, also from scripts. The handler belongs to the
 * command's own user namespace, so the host's binfmt_misc does not change. Its processes end with it.
 */
export async function emulate(
  root: string,
  words: readonly string[],
  { sharesNetwork, input }: Options = {},
) {
  for (const name of ['dev', 'proc']) mkdirSync(join(root, name), { recursive: true })
  const network = sharesNetwork ? '' : '--net'
  const namespaces = `--user --map-root-user --mount --uts --pid --kill-child ${network}`.trim().split(' ')
  const script = ['sh', '-ec', setUp, 'sh', handlerFor(await qemu()), root, network]
  return execa('unshare', [...namespaces, ...script, ...words], {
    env: { PATH: '/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin', HOME: '/root' },
    extendEnv: false,
    input: input ?? '',
    all: true,
    reject: false,
    timeout: 540_000,
    killSignal: 'SIGKILL',
  })
}
