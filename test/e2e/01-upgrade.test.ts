import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { parseAllDocuments, stringify } from 'yaml'
import { kubernetes } from '../../src/base/constants.ts'
import { nodes, type Target, targetOf } from './support/client.ts'
import { everythingHasVersion, nothingLost } from './support/expectations.ts'
import { askJson, followHoldfast, holdfast, mustRun } from './support/holdfast.ts'
import { idsOf, inventory } from './support/machines.ts'
import { base, clusterName } from './support/place.ts'
import { formerVersion, sharedCluster } from './support/state.ts'
import { startWriter } from './support/writer.ts'

let target: Target

beforeAll(async () => {
  await sharedCluster(formerVersion)
  target = targetOf(clusterName)
})

/** Gives each group of this role the label `rolled`, in the declaration only. */
async function declareLabel(role: string, value: string): Promise<void> {
  const text = await mustRun(['get', 'ig', '--name', clusterName, '-o', 'yaml'])
  const groups = parseAllDocuments(text).map((document) => document.toJS())
  for (const { spec } of groups)
    if (spec.role === role) spec.nodeLabels = { ...spec.nodeLabels, rolled: value }
  const file = join(base, 'labelled.yaml')
  writeFileSync(file, groups.map((group) => stringify(group)).join('---\n'))
  await mustRun(['replace', '-f', file])
}

const upgrade = ['upgrade', 'cluster', clusterName, '--yes']
const rolling = ['rolling-update', 'cluster', clusterName, '--yes']

test('an upgrade stops when a machine is late, continues, survives a kill, and replaces each machine once', async () => {
  await everythingHasVersion(target, formerVersion)
  await declareLabel('master', 'yes')
  const before = await idsOf('master')
  const volumes = (await inventory()).volumes.map(({ id }) => id).sort()
  const writer = await startWriter(target)

  const stopped = await holdfast([...upgrade, '--validation-timeout', '1s'])
  const afterFirst = await idsOf('master')
  expect(stopped.code, stopped.err).toBe(3)
  expect(stopped.err).toMatch(/rerun the command to resume/)
  expect(afterFirst.filter((id) => !before.includes(id))).toHaveLength(1)

  const killed = followHoldfast(rolling)
  killed.onLine((line) => {
    if (line.includes('shutting down the machine')) killed.child.kill('SIGKILL')
  })
  expect((await killed.done).code).toBeNull()
  await mustRun(upgrade, 500_000)

  const writes = await writer.stop()
  console.log(`upgraded: ${JSON.stringify({ ...writes, lost: writes.lost.length })}`)
  nothingLost(writes, 200)
  const after = await idsOf('master')
  expect(after.filter((id) => before.includes(id))).toEqual([])
  expect(after).toContain(afterFirst.find((id) => !before.includes(id)))
  expect((await inventory()).volumes.map(({ id }) => id).sort()).toEqual(volumes)
  const labelled = (await nodes(target)).filter(({ metadata }) => metadata.labels['rolled'] === 'yes')
  expect(labelled.map(({ metadata }) => metadata.name).sort()).toEqual(after.toSorted())
  expect(await askJson(['backup', 'list', clusterName])).toContainEqual(
    expect.objectContaining({ manual: true, kubernetesVersion: formerVersion }),
  )
  expect((await holdfast(rolling)).out).toMatch(/up to date/)
  await everythingHasVersion(target, kubernetes.defaultVersion)
})

test('a downgrade is refused', async () => {
  const { code, err } = await holdfast([...upgrade, '--kubernetes-version', formerVersion])

  expect(code).toBe(2)
  expect(err).toContain(`cannot be downgraded from ${kubernetes.defaultVersion}`)
})

test('a changed label alone makes the masters outdated', async () => {
  await declareLabel('master', 'no')
  const plan = await mustRun(['rolling-update', 'cluster', clusterName])
  await declareLabel('master', 'yes')

  for (const id of await idsOf('master')) expect(plan).toMatch(new RegExp(`${id}.*label`, 'i'))
})
