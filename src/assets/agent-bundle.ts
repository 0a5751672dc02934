import { mkdir } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { sha256Of } from '../base/digest.ts'
import { HoldfastError, messageOf } from '../base/errors.ts'
import { sha256OfFile } from '../base/exec/local.ts'
import { writeDurably } from '../base/system/files.ts'

export interface AgentBundle {
  path: string
  sha256: string
  /** The files that it depends on. */
  sources: string[]
}

/**
 * Bundles the agent and everything it imports into one file for Node 24, `CACHE/agent/SHA256.cjs`. The same sources
 * produce the same file. Throws `agent-not-bundled` with esbuild's message.
 */
export async function bundleAgent(entry: string, cache: string): Promise<AgentBundle> {
  const { build } = await import('esbuild')
  const folder = dirname(resolve(entry))
  let content: Uint8Array | undefined
  // The bundle also depends on the options below and on the esbuild version.
  const sources = [import.meta.filename, fileURLToPath(import.meta.resolve('esbuild'))]
  try {
    const result = await build({
      entryPoints: [entry],
      // esbuild embeds each source path. Relative paths keep the output independent of the working directory.
      absWorkingDir: folder,
      bundle: true,
      write: false,
      metafile: true,
      platform: 'node',
      target: 'node24',
      // CommonJS loads only the parts of Node that are used; `import ... from 'node:http'` loads the whole module.
      format: 'cjs',
      // V8 keeps the source in memory, at two bytes per character if any comment has one outside Latin-1, so strip
      // comments and whitespace. Identifiers stay, for readable stack traces in the journal.
      minifyWhitespace: true,
      lineLimit: 200,
      legalComments: 'none',
      logLevel: 'silent',
      // An agent has no files next to it, so a module that looks for some would crash it on the machine.
      logOverride: { 'empty-import-meta': 'error' },
    })
    content = result.outputFiles[0]?.contents
    sources.push(...Object.keys(result.metafile.inputs).map((path) => resolve(folder, path)))
  } catch (error) {
    throw new HoldfastError('agent-not-bundled', `${entry} could not be bundled: ${messageOf(error)}`, {
      remedy: 'Run `npm ci` in the Holdfast directory and try again.',
      cause: error,
    })
  }
  if (!content) throw new HoldfastError('agent-not-bundled', `Bundling ${entry} produced no output.`)
  const sha256 = sha256Of(content)
  const dir = join(cache, 'agent')
  const path = join(dir, `${sha256}.cjs`)
  const present = await sha256OfFile(path).catch(() => undefined)
  if (present !== sha256) {
    await mkdir(dir, { recursive: true, mode: 0o700 })
    await writeDurably(path, Buffer.from(content), 0o644)
  }
  return { path, sha256, sources }
}
