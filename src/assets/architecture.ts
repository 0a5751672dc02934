import { HoldfastError } from '../base/errors.ts'

/** Processors as Go, Debian and the official releases name them. */
export const architectures = ['amd64', 'arm64'] as const
export type Architecture = (typeof architectures)[number]

/** Node, npm and `uname -m` have other names for them. */
const aliases: Record<string, Architecture> = {
  amd64: 'amd64',
  x64: 'amd64',
  x86_64: 'amd64',
  arm64: 'arm64',
  aarch64: 'arm64',
}

/** Takes any usual name of a processor; the default is this computer's. Throws `architecture-unsupported`. */
export function architecture(name: string = process.arch): Architecture {
  if (Object.hasOwn(aliases, name) && aliases[name]) return aliases[name]
  throw new HoldfastError('architecture-unsupported', `There are no assets for the architecture ${name}.`, {
    remedy: 'Use amd64 or arm64 machines.',
  })
}

/** The name in Node's packages, in the cache's keys and in bundles. */
export const nodeArch = (arch: Architecture): string => (arch === 'amd64' ? 'x64' : arch)

/** The name of Debian's library folders and cross compilers. */
export const triplet = (arch: Architecture): string => `${arch === 'amd64' ? 'x86_64' : 'aarch64'}-linux-gnu`

/** Whether programs for such machines also run on this computer. */
export const isNative = (arch: Architecture): boolean =>
  process.platform === 'linux' && nodeArch(arch) === process.arch
