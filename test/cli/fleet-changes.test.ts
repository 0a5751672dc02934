import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { keys } from '../../src/state/store/keys.ts'
import { openStore } from '../../src/state/store/open.ts'
import { type TestCli, testCli } from './support.ts'

/** `far` is on existing hosts, and `foreign` only shares its name with a cluster. Nothing here connects to them. */
const kubeconfigs = [{ member: 'foreign', path: '/nowhere', context: 'c', server: 'https://127.0.0.9:9' }]
const fleet = {
  name: 'shop',
  hub: 'hub',
  members: ['far', 'foreign'],
  kubeconfigs,
  drained: [],
  downAfterMs: 15_000,
}

let cli: TestCli
beforeEach(async () => {
  cli = testCli()
  const declared = await cli.run('create cluster far --cloud hosts --zones a'.split(' '))
  expect(declared.code, declared.err).toBe(0)
  await cli.run(['create', 'cluster', 'foreign'])
  const store = await openStore(pathToFileURL(join(cli.home, 'store')).href)
  await store.put(keys.fleetSpec('shop'), JSON.stringify({ version: 1, ...fleet }))
})
afterEach(() => cli.remove())

const json = async (words: string) => JSON.parse((await cli.run([...words.split(' '), '-o', 'json'])).out)

test.each([
  ['--on far', 'drill-not-confirmed'],
  ['--on foreign --yes --force', 'drill-refused'],
  ['--on hub --yes', 'invalid-input'],
  ['--on far --yes --for 10s', 'invalid-input'],
])('kill-cluster %s changes nothing: %s', async (flags, code) => {
  const before = cli.snapshot()

  const { error } = await json(`drill run kill-cluster ${flags}`)

  expect(error.code).toBe(code)
  expect(cli.snapshot()).toEqual(before)
})

test('kill-cluster is listed, and a fleet without a drill has none to stop', async () => {
  expect((await json('drill list')).at(-1)).toMatchObject({ name: 'kill-cluster', target: 'member' })
  expect(await json('drill stop --fleet shop')).toEqual({ cluster: 'shop', machines: [] })
})
