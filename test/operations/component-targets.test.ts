import { expect, onTestFinished, test } from 'vitest'
import { writeFirst } from '../../src/operations/cluster/create.ts'
import { findTargets } from '../../src/operations/components/targets.ts'
import { declare, testOperation } from './support.ts'

test('a user who may not ask the local cloud still reaches a named cluster of another cloud', async () => {
  const { operation: own, cloud, remove } = testOperation()
  onTestFinished(remove)
  await writeFirst(own, declare())
  await writeFirst(own, declare({ name: 'shop', cloud: 'aws', zones: 'us-west-2a' }))
  const refusal = new Error('permission denied')
  const local = Object.assign(Object.create(cloud), { clusters: () => Promise.reject(refusal) })
  const operation = { ...own, cloud: async (name: string) => (name === 'local' ? local : cloud) }

  expect(await findTargets(operation, 'shop', [])).toMatchObject({ cluster: 'shop' })
  await expect(findTargets(operation, 'try', [])).rejects.toBe(refusal)
  await expect(findTargets(operation, undefined, [])).rejects.toBe(refusal)
})
