import { expect, test } from 'vitest'
import { stringify } from 'yaml'
import { inputLimits } from '../../src/spec/input.ts'
import { readDeclared } from '../../src/state/declared.ts'
import { keys } from '../../src/state/store/keys.ts'
import { openMemoryStore } from '../../src/state/store/memory.ts'
import { declare } from './support.ts'

test('a stored declaration opens even if it is over the limits for input', async () => {
  const { cluster } = declare()
  const { name } = cluster.metadata
  const extraNames = Array.from({ length: inputLimits.entries + 10 }, (_, index) => `n${index}.example.com`)
  const store = openMemoryStore()
  const spec = { ...cluster.spec, api: { ...cluster.spec.api, extraNames } }
  await store.put(keys.clusterSpec(name), stringify({ ...cluster, spec }))

  const { declaration } = await readDeclared(store, name)

  expect(declaration.cluster.spec.api.extraNames).toEqual(extraNames)
})
