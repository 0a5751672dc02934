import { readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { fileURLToPath } from 'node:url'
import { type Mutant, mutants } from './mutants.ts'

/** The sources that this process loads from now on lack the rule. */
export function takeAway(rule: string): Mutant {
  const mutant = mutants[rule]
  if (!mutant) throw new Error(`Unknown rule "${rule}"`)
  registerHooks({
    load(url, context, next) {
      const loaded = next(url, context)
      if (!url.endsWith(`/${mutant.file}`)) return loaded
      return { ...loaded, source: readFileSync(fileURLToPath(url), 'utf8').replace(mutant.from, mutant.to) }
    },
  })
  return mutant
}
