import { takeAway } from './take-away.ts'

/* `search.ts FIRST_SEED COUNT [RULE]` prints the first history that breaks a promise, as a story, and then exits with 1. */

const [firstSeed, count, rule] = process.argv.slice(2)
const mutant = rule ? takeAway(rule) : undefined

const { search } = await import('./history.ts')
for await (const { seed, promise, story } of search(Number(firstSeed), Number(count), mutant)) {
  console.log([`= seed ${seed}: healing ${promise}`, ...story].join('\n'))
  process.exit(1)
}
