import { copyFile, readFile, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { build, type Plugin } from 'esbuild'

/** Nearly every command loads these. The other packages stay outside, and are loaded when they are needed. */
const bundledPackages = /^(commander|yaml|zod)($|\/)/

/** A module finds other files from its own place in `lib`, where it stays for the processes that a command starts. */
const metaOf = `
const __metaOf = (path) => {
  const filename = require('node:path').join(__dirname, path)
  const urlOf = (file) => require('node:url').pathToFileURL(file).href
  const resolve = (name) => urlOf(require.resolve(name))
  return { filename, dirname: require('node:path').dirname(filename), url: urlOf(filename), resolve }
}`

/** Puts the several hundred modules of the command line into one file, which loads much sooner. */
export async function bundleCli(lib: string): Promise<void> {
  const folder = join(lib, 'cli')
  const outfile = join(folder, 'start.cjs')
  const plugin: Plugin = {
    name: 'lib',
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /^[^./]/ }, ({ path }) =>
        bundledPackages.test(path) ? undefined : { external: true },
      )
      // zod's messages in other languages are a tenth of the file, and nothing chooses them.
      onLoad({ filter: /zod\/v4\/locales\/index\.js$/ }, () => ({ contents: '' }))
      onLoad({ filter: /\.js$/ }, async ({ path }) => {
        if (!path.startsWith(`${lib}/`)) return undefined
        const meta = `__metaOf(${JSON.stringify(relative(folder, path))})`
        const contents = (await readFile(path, 'utf8'))
          // esbuild bundles every file that fits such a name, so it needs the ending, and not tsc's wrapper.
          .replaceAll(/__rewriteRelativeImportExtension(?=\(`)/g, '')
          .replaceAll(/\$\{extname\(import\.meta\.filename\)\}/g, '.js')
          .replaceAll('import.meta', meta)
        return { contents }
      })
    },
  }
  await build({
    entryPoints: [join(folder, 'start.js')],
    outfile,
    absWorkingDir: lib,
    bundle: true,
    platform: 'node',
    target: 'node24',
    // Unlike an ES module, it loads only those parts of Node that a command uses.
    format: 'cjs',
    minifyWhitespace: true,
    lineLimit: 200,
    banner: { js: `'use strict'${metaOf}` },
    plugins: [plugin],
  })
  const bundle = await readFile(outfile, 'utf8')
  // It would load a second copy of the modules, whose errors are of other classes.
  const [computed] = /\bimport\((?!").*/.exec(bundle) ?? []
  if (computed) throw new Error(`An import with a computed name was not bundled: ${computed}`)
  // A script cannot import anything by itself.
  await writeFile(outfile, bundle.replaceAll(/(?<![\w.$])import\("/g, '__import("'))
  await copyFile(join(import.meta.dirname, 'start-bundle.js'), join(folder, 'start.js'))
}
