import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { type Target, targetOf } from '../../e2e/support/client.ts'
import { holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { readyPods } from '../../e2e/support/lived-in-workloads.ts'
import { machinesOf } from '../../e2e/support/machines.ts'
import { base } from '../../e2e/support/place.ts'
import { loadProbe } from '../../e2e/support/probe.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { amidOtherChanges, cordoned, driver, faults, licence, moveIn, watchingShop } from './applications.ts'

const name = 'shop'
const file = join(base, 'shop.yaml')
const limitMs = 500_000
let target: Target

/** Gives new workers this boot script. */
async function declare(spec: string[], script = 'true'): Promise<string> {
  const documents = parseAllDocuments(await mustRun([...spec, '-o', 'yaml']))
  documents[0].setIn(['spec', 'addons'], { storage: false, metricsServer: false })
  documents[0].setIn(
    ['spec', 'bootScripts'],
    [{ name: 'site', script: `touch ${licence} ${driver}; ${script}`, roles: ['node'] }],
  )
  writeFileSync(file, documents.join(''))
  return file
}

async function roll(script: string, timeout: string) {
  await mustRun(['replace', '-f', await declare(['get', 'cluster', name], script)])
  return holdfast(['rolling-update', 'cluster', name, '--yes', `--validation-timeout=${timeout}`], limitMs)
}

const workers = async () => (await machinesOf('node', name)).map(({ id }) => id)

beforeAll(async () => {
  const flags = ['create', 'cluster', name, '--masters=1', '--workers=2', '--egress=none', '--dry-run']
  await mustRun(['create', '-f', await declare(flags)])
  await mustRun(['update', 'cluster', name, '--yes', '--admin'], limitMs)
  await loadProbe(name)
  target = targetOf(name)
  await moveIn(target)
})

afterAll(() => holdfast(['delete', 'cluster', name, '--yes', '--delete-data']))

test.each(faults)(
  'a setting that breaks $name stops the rolling update, and can be reverted',
  async (fault) => {
    const before = await workers()

    const stopped = await watchingShop(target, roll(fault.cause, '45s'))
    const [held, kept] = [await cordoned(target), (await workers()).filter((id) => before.includes(id))]
    const reverted = await roll('true', '4m')

    console.log(stopped.err, reverted.err)
    expect(stopped.code).toBe(3)
    expect(stopped.err).toMatch(fault.says)
    expect([stopped.fewest, kept.length, held.length].map(Boolean)).toEqual([true, true, true])
    expect(held.filter((id) => before.includes(id))).toEqual([])
    expect(stopped.err).toMatch(/stays\s+cordoned.*To\s+go\s+back/s)
    expect(reverted.code).toBe(0)
    // The Node of a terminated machine is deleted a moment later.
    await eventually('no node is cordoned', 30_000, async () => expect(await cordoned(target)).toEqual([]))
    for (const name of ['shop', 'till']) expect(await readyPods(target, name)).toHaveLength(2)
  },
)

test('what others do meanwhile, and what was broken before, does not stop a harmless setting', async () => {
  const before = await workers()

  const { code, err, fewest } = await watchingShop(
    target,
    amidOtherChanges(target, roll('echo harmless', '3m')),
  )

  console.log(err)
  expect([code, fewest > 0]).toEqual([0, true])
  expect((await workers()).filter((id) => before.includes(id))).toEqual([])
  expect(err).toMatch(/redeployed.*shop\/Deployment\/released/)
})
