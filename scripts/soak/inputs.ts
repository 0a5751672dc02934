import { dirname, join } from 'node:path'

export const ledgerPath = 'test/soak/ledger.json'
export const freezePath = 'test/soak/freeze.json'

/** Every test starts the command line, which reaches nearly all of `src`, so imports cannot narrow these down. */
const common =
  /^(src|assets|scripts|test\/e2e\/support)\/|^(holdfast|\.npmrc|(package|tsconfig)[^/]*\.json|vitest\.config\.ts)$/
/** What users run. Tests, docs and the scripts that only tests need are not part of it. */
export const isSource = (path: string): boolean =>
  /^(src|assets)\/|^(holdfast|(package|tsconfig)[^/]*\.json|scripts\/(pack[^/]*|dist\.ts|executable\.sh|start-bundle\.js))$/.test(
    path,
  )

/** Results, and the scripts that choose, record and publish files, affect no result. */
const ignored = /^(bench\/results\.json|docs\/supported\.md)$|^scripts\/(soak|reference)[./]/
const guides = /^(docs\/(?!contributing\/)|examples\/)/
const namesGuides = /['`/](docs|examples)['/]/

/**
 * The files that a test's result depends on: the common ones, what it imports, and the support files and data next to
 * those. If that code names `docs` or `examples`, these count too. Other tests and the ledger never do.
 * @param paths all files of the project
 */
export function inputsOf(test: string, paths: readonly string[], read: (path: string) => string): string[] {
  const known = new Set(paths)
  const reached = new Set([test])
  let readsGuides = false
  // A Set's loop also visits what is added meanwhile.
  for (const path of reached) {
    const code = read(path).replaceAll(/^\s*(\/\/|\/?\*).*$/gm, '')
    readsGuides ||= namesGuides.test(code)
    for (const [, name = ''] of code.matchAll(/(?:from|import\(?)\s*'(\.[^']+)'/g)) {
      const imported = join(dirname(path), name)
      if (known.has(imported) && !imported.startsWith('src/')) reached.add(imported)
    }
  }
  // `test` itself would include the support files of every other test.
  const folders = [...new Set([...reached].map(dirname))].filter((folder) => folder !== 'test')
  const isSupport = (path: string): boolean =>
    !path.endsWith('.test.ts') && folders.some((folder) => path.startsWith(`${folder}/`))
  return paths
    .filter((path) => path !== ledgerPath && path !== freezePath && !ignored.test(path))
    .filter(
      (path) =>
        reached.has(path) || common.test(path) || isSupport(path) || (readsGuides && guides.test(path)),
    )
    .sort()
}
