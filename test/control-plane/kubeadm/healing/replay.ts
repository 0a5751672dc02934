import { takeAway } from './take-away.ts'

/* `replay.ts RULE LINE...` plays a story without the rule, and prints the promises that healing breaks. */

const [rule, ...lines] = process.argv.slice(2)
takeAway(rule)

const { play } = await import('./story.ts')
console.log((await play(lines)).broken.join('\n'))
