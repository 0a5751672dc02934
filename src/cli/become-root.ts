import { resolve } from 'node:path'
import { homeFolders } from '../base/system/home.ts'
import type { Declaration } from '../spec/types.ts'
import type { StateStore } from '../state/store/store.ts'
import type { Io } from './io.ts'
import { execAsRoot, maySudo, rootEnvironment, sudoWorks } from './sudo.ts'

/** Returns `Io.becomeRoot` for a process launched by the start script, or undefined if it must not use sudo. */
export function becomeRootWith(argv: readonly string[], io: Io): Io['becomeRoot'] {
  const { env } = io
  const script = env['HOLDFAST_SCRIPT']
  if (!script || !maySudo(env)) return undefined
  let hasTried = false
  return () => {
    if (hasTried) return
    hasTried = true
    const note = (): void => {
      if (env['HOLDFAST_QUIET'] || env['HOLDFAST_PROGRESS'] === 'json') return
      io.err('This command needs root, so Holdfast runs it with sudo.\n')
    }
    if (!sudoWorks(env, note)) return
    const { variables, folders } = rootEnvironment(env)
    const { home, cache } = homeFolders(env, io.userHome)
    const own = { HOLDFAST_HOME: home, HOLDFAST_CACHE: cache, HOLDFAST_CALLED_AS: env['HOLDFAST_COMMAND'] }
    execAsRoot([resolve(io.cwd, script), ...argv], { variables: { ...variables, ...own }, folders })
  }
}

/**
 * Whether the named cluster is a local one. Without a name: whether there are clusters, and all are local. If the store
 * cannot be read, the command continues and reports that itself.
 */
export async function isLocal(open: () => Promise<StateStore>, name: string | undefined): Promise<boolean> {
  const { declaredClusters, readDeclared } = await import('../state/declared.ts')
  try {
    const store = await open()
    const names = name === undefined ? await declaredClusters(store) : [name]
    for (const one of names) {
      if (!(await runsHere((await readDeclared(store, one)).declaration))) return false
    }
    return names.length > 0
  } catch {
    return false
  }
}

/** The registry loads the schemas, which would slow down `--help`. */
export const runsHere = async (declaration: Declaration | undefined): Promise<boolean> =>
  declaration !== undefined &&
  (await import('../clouds/registry.ts')).runsOnThisHost(declaration.cluster.spec)
