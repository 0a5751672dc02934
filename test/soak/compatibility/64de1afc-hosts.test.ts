import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { testHostsOf } from './hosts-that-heal.ts'

const { bed, master, revisionOn, runOldElsewhere } = testHostsOf('64de1afc')

test('it can still change the cluster but not its stored spec, and today’s plan warns about that', async () => {
  await runOldElsewhere(
    bed
      .adoption()
      .filter((word) => !word.startsWith('--name'))
      .with(1, `admin@${master().address}`),
  )
  const [{ cluster }] = JSON.parse(await runOldElsewhere(['get', 'cluster', 'farm', '--output=json']))
  const file = join(bed.computer, 'changed.yaml')
  await writeFile(
    file,
    JSON.stringify({ ...cluster, spec: { ...cluster.spec, backups: { interval: '1h' } } }),
  )
  await runOldElsewhere(['replace', '-f', file])

  await runOldElsewhere(['update', 'cluster', 'farm', '--yes'])

  expect(await revisionOn(master())).toBe(1)
  expect(await bed.run(['update', 'cluster', 'farm'])).toMatch(
    /earlier Holdfast release.*backups.interval: "1h" -> unset/,
  )
})
