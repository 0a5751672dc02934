import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { mkdir, rename, rm } from 'node:fs/promises'
import { availableParallelism, totalmem } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isUnderSudo } from '../base/system/permission.ts'
import { proxySettings, proxyVariables } from '../base/system/proxy.ts'
import { type Architecture, architecture } from './architecture.ts'
import { runCommand } from './command.ts'
import type { BuildContext } from './recipe.ts'
import { bundleRemedy, installGo } from './remedies.ts'

/**
 * Our Go modules, one per component version. CoreDNS and metrics-server are in the Kubernetes module, so that shared
 * packages compile once. The go.sum files pin everything that is built.
 */
export const modulesDir = fileURLToPath(new URL('../../assets/modules', import.meta.url))

export interface GoBuild {
  /** The module directory, relative to `modulesDir`. */
  readonly module: string
  readonly packages: readonly string[]
  /** Default: Linux on the local architecture. */
  readonly target?: { os: string; arch: Architecture }
  /** Our own sources in the module. */
  readonly ownFiles?: readonly string[]
  readonly tags?: readonly string[]
  /** Values set by the linker with `-X NAME=VALUE`. */
  readonly variables?: Readonly<Record<string, string>>
  /** Build with cgo and link the C libraries statically. */
  readonly cgo?: boolean
  /** Build each package's test binary, `NAME.test`. */
  readonly tests?: boolean
  /** Binaries to rename: from → to. */
  readonly renames?: Readonly<Record<string, string>>
}

const buildTimeoutMs = 3_600_000

/** The build flags. They are part of the asset's key. Changing them relinks everything. */
export function goArguments(build: GoBuild): string[] {
  const variables = Object.entries(build.variables ?? {}).map(([name, value]) => `-X ${name}=${value}`)
  return [
    '-mod=readonly',
    '-trimpath',
    ...(build.cgo ? ['-buildmode=pie'] : []),
    ...(build.tags ? ['-tags', build.tags.join(',')] : []),
    '-ldflags',
    ['-s -w', ...(build.cgo ? ['-linkmode external -extldflags -static-pie'] : []), ...variables].join(' '),
  ]
}

/** What a build depends on: flags, packages and the module's own files. */
export function goIngredients(build: GoBuild): string[] {
  const contents = ['go.mod', 'go.sum', ...(build.ownFiles ?? [])].map((name) => {
    const hash = createHash('sha256')
    try {
      hash.update(readFileSync(join(moduleDir(build), name)))
    } catch {
      // A module without dependencies has no go.sum.
    }
    return `${name} ${hash.digest('hex')}`
  })
  return [...goArguments(build), ...build.packages, ...contents, JSON.stringify(build.renames ?? {})]
}

const moduleDir = (build: GoBuild): string =>
  build.module.startsWith('/') ? build.module : join(modulesDir, build.module)

const compilerMemoryBytes = 1500 * 2 ** 20

/**
 * Settings that cut compile time by about a fifth without changing the output: no debug information, which the linker
 * would drop anyway, and less garbage collection. With few CPUs, compiling packages in parallel already saturates
 * them, so concurrency within the compiler only adds overhead. Pure.
 */
export function compilerSettings(host: { processors: number; memoryBytes: number }): {
  flag: string
  env: Record<string, string>
} {
  const isRoomy = host.memoryBytes >= 2 * compilerMemoryBytes * host.processors
  return {
    flag: `-gcflags=all=-dwarf=false${host.processors <= 4 ? ' -c=1' : ''}`,
    env: { GOGC: isRoomy ? 'off' : '200', GOMEMLIMIT: String(compilerMemoryBytes) },
  }
}

/** Builds static binaries into `dir`. If it is killed, Go's cache keeps what was already compiled. */
export async function goBuild(build: GoBuild, dir: string, context: BuildContext): Promise<void> {
  let compiled = 0
  let downloaded = 0
  context.progress('checking the build cache')
  const memoryBytes = Math.min(totalmem(), process.constrainedMemory() || Infinity)
  const { flag, env } = compilerSettings({ processors: availableParallelism(), memoryBytes })
  const { os, arch } = build.target ?? { os: 'linux', arch: architecture() }
  // Go's temporary files take gigabytes, and /tmp is in memory on Debian 13 and Fedora.
  const work = join(dir, '.work')
  await mkdir(work)
  const verb = build.tests ? ['test', '-c', '-vet=off'] : ['build', '-v']
  await runCommand('go', [...verb, flag, ...goArguments(build), '-o', `${dir}/`, ...build.packages], {
    cwd: moduleDir(build),
    env: {
      ...env,
      GOTMPDIR: work,
      ...context.env,
      ...proxyVariables(proxySettings(context.env)),
      CGO_ENABLED: build.cgo ? '1' : '0',
      GOOS: os,
      GOARCH: arch,
      // The user's microarchitecture settings must not leak into machine binaries.
      GOAMD64: 'v1',
      GOARM64: 'v8.0',
      // Ignore a go.work in a parent directory.
      GOWORK: 'off',
    },
    timeoutMs: buildTimeoutMs,
    dieWithParent: true,
    stop: context.stop,
    onLine: (line) => {
      if (line.startsWith('go: downloading')) downloaded++
      else if (/^[\w.~-]+(\/[\w.~-]+)*$/.test(line)) compiled++
      else return
      const modules = downloaded > 0 ? `downloaded ${downloaded} modules, ` : ''
      const left = context.timeLeft ? `, ${context.timeLeft(compiled)}` : ''
      context.progress(`${modules}compiled ${compiled} packages${left}`)
    },
    remedy: (message) => goRemedy(message, context.env),
  })
  await rm(work, { recursive: true })
  for (const [from, to] of Object.entries(build.renames ?? {})) await rename(join(dir, from), join(dir, to))
}

function goRemedy(message: string, env: NodeJS.ProcessEnv): string {
  if (/is not installed|requires go >=|invalid go version|golang\.org\/toolchain/.test(message))
    return installGo(isUnderSudo(env), /(?:requires go >= |download go)(\d+\.\d+\.\d+)/.exec(message)?.[1])
  const again = 'rerun the command to resume the build.'
  if (/C compiler/.test(message)) return `Install gcc, and ${again} ${bundleRemedy}`
  if (/SIGKILL|signal: killed|cannot allocate memory/.test(message))
    return `The build was killed, most likely because it ran out of memory. Close other applications, and ${again}`
  if (/GOPROXY|dial tcp|proxyconnect|TLS handshake|i\/o timeout|connection reset/.test(message))
    return `Check that Go can download modules (GOPROXY, HTTPS_PROXY), and ${again} ${bundleRemedy}`
  return `Fix the error above, and ${again} ${bundleRemedy}`
}
