import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { resultDocuments } from '../../bench/documents.ts'
import { jsonSchemas } from '../../src/spec/schema.ts'
import { areas } from '../../test/areas.ts'
import { readFreeze, readLedger } from '../soak/checkout.ts'
import { actionsPage } from './actions-page.ts'
import { commandsPage } from './commands-page.ts'
import { declarationPage } from './declaration-page.ts'
import { errorsPage } from './errors-page.ts'
import { jsonPage } from './json-page.ts'
import { soakResults, withSoakResults } from './soak-results.ts'

const root = join(import.meta.dirname, '../..')
const read = (path: string): string => readFileSync(join(root, path), 'utf8')

/** The text of every generated file, by its path in the project. */
export const generatedFiles = (): Record<string, string> => ({
  'docs/reference/actions.md': actionsPage(),
  'docs/reference/commands.md': commandsPage(),
  'docs/reference/declaration.md': declarationPage(),
  'docs/reference/errors.md': errorsPage(),
  'docs/reference/json.md': jsonPage(read('src/cli/json-output.ts')),
  'docs/supported.md': withSoakResults(
    read('docs/supported.md'),
    soakResults(globSync(Object.values(areas).flat(), { cwd: root }), readLedger(root), readFreeze(root)),
  ),
  ...Object.fromEntries(
    Object.entries(resultDocuments(JSON.parse(read('bench/results.json')))).map(([path, text]) => [
      `docs/${path}`,
      text,
    ]),
  ),
  ...Object.fromEntries(
    Object.entries(jsonSchemas()).map(([name, schema]) => [
      `docs/schema/${name}`,
      `${JSON.stringify(schema, null, 2)}\n`,
    ]),
  ),
})
