import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { parseAllDocuments, stringify } from 'yaml'
import { nodes, type Target, targetOf } from './support/client.ts'
import { inTime, nothingLost, nothingStale, votersOf } from './support/expectations.ts'
import { followHoldfast, holdfast, mustRun } from './support/holdfast.ts'
import { inventory, machinesOf } from './support/machines.ts'
import { base, clusterName, isSoak } from './support/place.ts'
import { mustBeWell, sharedCluster } from './support/state.ts'
import { startWriter } from './support/writer.ts'

const soak = test.runIf(isSoak)

let target: Target

beforeAll(async () => {
  await sharedCluster()
  target = targetOf(clusterName)
})

const idsOf = async (role: 'master' | 'node') => (await machinesOf(role)).map(({ id }) => id)

/** Gives each group of these a label, in the declaration only. */
async function declareLabel(role: string, label: string): Promise<void> {
  const text = await mustRun(['get', 'ig', '--name', clusterName, '-o', 'yaml'])
  const groups = parseAllDocuments(text).map((document) => document.toJS())
  for (const { spec } of groups)
    if (spec.role === role) spec.nodeLabels = { ...spec.nodeLabels, [label]: 'yes' }
  const file = join(base, 'labelled.yaml')
  writeFileSync(file, groups.map((group) => stringify(group)).join('---\n'))
  await mustRun(['replace', '-f', file])
}

const rolling = ['rolling-update', 'cluster', clusterName, '--yes']

describe('a rolling update of the masters, while a client writes', () => {
  test('stops when a machine does not come back in time, continues, survives a kill, and replaces each once', async () => {
    await declareLabel('master', 'rolled')
    const before = await idsOf('master')
    const volumes = (await inventory()).volumes.map(({ id }) => id).sort()
    const writer = await startWriter(target)

    const stopped = await holdfast([...rolling, '--validation-timeout', '1s'])
    const afterFirst = await idsOf('master')
    expect(stopped.code, stopped.err).toBe(3)
    expect(stopped.err).toMatch(/run the same command again to continue/)
    expect(afterFirst.filter((id) => !before.includes(id))).toHaveLength(1)

    const killed = followHoldfast(rolling)
    killed.onLine((line) => {
      if (line.includes('its machine shuts down')) killed.child.kill('SIGKILL')
    })
    expect((await killed.done).code).toBeNull()
    await mustRun(rolling, 400_000)

    const writes = await writer.stop()
    console.log(`three masters replaced: ${JSON.stringify({ ...writes, lost: writes.lost.length })}`)
    nothingLost(writes, 200)
    inTime(writes.longestGapMs, 1_500)
    const after = await idsOf('master')
    expect(after.filter((id) => before.includes(id))).toEqual([])
    expect(after).toContain(afterFirst.find((id) => !before.includes(id)))
    expect((await inventory()).volumes.map(({ id }) => id).sort()).toEqual(volumes)
    const labelled = (await nodes(target)).filter(({ metadata }) => metadata.labels['rolled'] === 'yes')
    expect(labelled.map(({ metadata }) => metadata.name).sort()).toEqual(after.toSorted())
    expect((await holdfast(rolling)).out).toMatch(/up to date/)
  })
})

soak('workers are replaced after one more has started', async () => {
  const before = await idsOf('node')

  await mustRun([...rolling, '--force', '--instance-group', 'nodes'])

  const after = await idsOf('node')
  expect(after).toHaveLength(before.length)
  expect(after.filter((id) => before.includes(id))).toEqual([])
  await mustBeWell()
})

soak('three masters become one and three again, while a client writes', async () => {
  const writer = await startWriter(target)

  await mustRun(['scale', 'cluster', clusterName, '--masters', '1', '--yes'])
  expect(await idsOf('master')).toHaveLength(1)
  expect((await inventory()).volumes).toHaveLength(2)
  await nothingStale(target)
  await mustRun(['scale', 'cluster', clusterName, '--masters', '3', '--yes'])

  const writes = await writer.stop()
  console.log(`three, one, three masters: ${JSON.stringify({ ...writes, lost: writes.lost.length })}`)
  nothingLost(writes, 100)
  inTime(writes.longestGapMs, 1_500)
  for (const etcd of ['main', 'events'] as const) await votersOf(etcd)
  await mustBeWell()
})
