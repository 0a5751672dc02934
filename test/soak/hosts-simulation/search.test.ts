import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { execa } from 'execa'
import { expect, test } from 'vitest'
import { mutants } from '../../control-plane/kubeadm/healing/mutants.ts'
import { play } from '../../control-plane/kubeadm/healing/story.ts'

/** The simulation of healing, in processes of its own. It needs no machines. */
const program = join(import.meta.dirname, '../../control-plane/kubeadm/healing/search.ts')
const firstSeed = Number(process.env.HEALING_SEED ?? 1)
const histories = Number(process.env.HEALING_RUNS ?? 20_000)
const timeout = 3 * 3_600_000

const search = (...words: unknown[]) =>
  execa(process.execPath, [program, ...words.map(String)], { reject: false })

test.each(Object.keys(mutants))(
  'the search finds a history without the rule that %s',
  { timeout },
  async (rule) => {
    const { stdout, stderr } = await search(1, 100_000, rule)

    expect(stdout, stderr).toMatch(/^= seed \d+: healing (?!throws)/)
    expect((await play(stdout.split('\n').slice(1))).broken, stdout).toEqual([])
  },
)

test(`healing makes no cluster worse in ${histories} histories (HEALING_SEED=${firstSeed})`, {
  timeout,
}, async () => {
  const count = Math.ceil(histories / availableParallelism())
  const seeds = Array.from({ length: availableParallelism() }, (_, at) => firstSeed + at * count)

  const results = await Promise.all(seeds.map((seed) => search(seed, count)))

  for (const { stdout, stderr, exitCode } of results) expect(exitCode, stdout + stderr).toBe(0)
})
