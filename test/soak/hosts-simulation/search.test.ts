import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { execa } from 'execa'
import { expect, test } from 'vitest'
import { mutants } from '../../control-plane/kubeadm/healing/mutants.ts'
import { storiesIn } from '../../control-plane/kubeadm/healing/story.ts'

/** The simulation of healing, in processes of its own. It needs no machines. */
const folder = join(import.meta.dirname, '../../control-plane/kubeadm/healing')
const stories = storiesIn(join(folder, 'testdata/mutants.txt'))
const firstSeed = Number(process.env.HEALING_SEED ?? Date.now() % 1e9)
const histories = Number(process.env.HEALING_RUNS ?? 20_000)

const start = (program: string, ...words: unknown[]) =>
  execa(process.execPath, [join(folder, program), ...words.map(String)], { reject: false })

test.each(Object.keys(mutants))('its story breaks a promise without the rule that %s', async (rule) => {
  const { title, lines } = stories.find((story) => story.title.startsWith(`${rule}, or healing `))

  const { stdout, stderr } = await start('replay.ts', rule, ...lines)

  expect(stdout.split('\n'), stderr).toContain(title.split(', or healing ')[1])
})

test(`healing makes no cluster worse in ${histories} histories (HEALING_SEED=${firstSeed})`, {
  timeout: 3 * 3_600_000,
}, async () => {
  const count = Math.ceil(histories / availableParallelism())
  const seeds = Array.from({ length: availableParallelism() }, (_, at) => firstSeed + at * count)

  const results = await Promise.all(seeds.map((seed) => start('search.ts', seed, count)))

  for (const { stdout, stderr, exitCode } of results) expect(exitCode, stdout + stderr).toBe(0)
})
