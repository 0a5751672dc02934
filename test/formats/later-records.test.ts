import { cpSync, globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { sampleRecords } from '../../scripts/fixture-records.ts'
import { readRepairs } from '../../src/agent/repair/repair.ts'
import { readFleetNetwork } from '../../src/clouds/local/records/fleets.ts'
import { readInstalled } from '../../src/control-plane/kubeadm/installed.ts'
import { readFleet } from '../../src/features/fleet/records.ts'
import { readTurn } from '../../src/features/fleet/upgrade/record.ts'
import { openFileStore } from '../../src/state/store/file.ts'
import { scratch } from '../assets/scratch.ts'
import { fixtureJson, fixturePath, fixtureText, newerRecord, withoutVersion } from './fixtures.ts'

const commit = '8892570d'
const sources = globSync(join(import.meta.dirname, '../../src/**/*.ts'))

/** Modules may have moved since that release. */
async function exportedAs(name: string) {
  const declaration = new RegExp(`^export const ${name}\\b`, 'm')
  const modules = sources.filter((path) => declaration.test(readFileSync(path, 'utf8')))
  expect(modules).toHaveLength(1)
  return (await import(modules[0]))[name]
}

test.each(Object.entries(sampleRecords))('%s keeps every field', async (name, [, formatName]) => {
  const format = await exportedAs(formatName)
  const text = fixtureText(commit, `records/${name}.json`)

  expect(JSON.parse(format.write(format.parse(text, name)))).toEqual(JSON.parse(text))
})

test('a fleet, its upgrade, its addresses and a cluster’s repairs keep every field', async () => {
  const home = { dir: await scratch() }
  cpSync(fixturePath(commit, 'fleet-home'), home.dir, { recursive: true })
  const store = openFileStore(join(home.dir, 'store'))
  const stored = async (key: string) => withoutVersion(JSON.parse((await store.get(key)).value))
  const [network] = fixtureJson(commit, 'fleet-home/local/fleets/shop/network.json')

  expect(await readFleet(store, 'shop')).toMatchObject({
    ...(await stored('fleet_shop/fleet.json')),
    apps: [await stored('fleet_shop/apps/web.json')],
  })
  expect(await readTurn(store, 'shop')).toMatchObject(await stored('fleet_shop/upgrade/turn.json'))
  expect((await readRepairs(store, 'east')).history).toMatchObject(await stored('east/repairs.json'))
  expect(await readFleetNetwork(home, 'shop')).toMatchObject(network)
})

test('the manifests that a created cluster keeps are read whole, and newer ones are refused', async () => {
  const text = readFileSync(join(import.meta.dirname, '../fixtures/cc439466/installed.json'), 'utf8')
  const read = (entry: string) => readInstalled({ tryGet: async () => ({ data: { 'kube-proxy': entry } }) })

  expect(await read(text)).toEqual([{ name: 'kube-proxy', isOn: true, ...withoutVersion(JSON.parse(text)) }])
  await expect(read(newerRecord)).rejects.toMatchObject({ code: 'format-too-new' })
})

test.each([
  ['host', 'settingsFormat'],
  ['report', 'hostReportFormat'],
  ['healing', 'healingRecordFormat'],
  ['member', 'memberMemoryFormat'],
  ['power', 'powerRecordFormat'],
  ['controls', 'controlsFormat'],
  ['conversion', 'conversionFormat'],
  ['reboot', 'rebootRecordFormat'],
])('%s of hosts that heal keeps every field', async (name, formatName) => {
  const format = await exportedAs(formatName)
  const text = readFileSync(join(import.meta.dirname, `../fixtures/5b36680a/${name}.json`), 'utf8')

  expect(JSON.parse(format.write(format.parse(text, name)))).toEqual(JSON.parse(text))
})

test.each([
  ['report', 'hostReportFormat'],
  ['healing', 'healingRecordFormat'],
  ['recovery', 'recoveryRecordFormat'],
  ['member', 'memberMemoryFormat'],
  ['power', 'powerRecordFormat'],
])('%s of hosts that test their spares keeps every field', async (name, formatName) => {
  const format = await exportedAs(formatName)
  const text = readFileSync(join(import.meta.dirname, `../fixtures/74a15d5d/${name}.json`), 'utf8')

  expect(JSON.parse(format.write(format.parse(text, name)))).toEqual(JSON.parse(text))
})
