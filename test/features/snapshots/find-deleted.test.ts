import { expect, test } from 'vitest'
import { findDeleted } from '../../../src/features/snapshots/find-deleted.ts'
import { sampleBackup } from '../../state/backups/sample.ts'

/** One word a backup, newest first: a letter for each ConfigMap, no namespace (-), or corrupt (!). `k` still exists. */
async function search(history: string, sizeBytes = 1) {
  const words = history.split(' ')
  const backups = words.map((_, at) =>
    sampleBackup(new Date(Date.now() - at * 60_000), { id: `${at}`, sizeBytes }),
  )
  const downloads: string[] = []
  const shop = { name: 'shop', createRevision: 1, isTerminating: false }
  const known = { resource: { plural: 'configmaps' }, object: { metadata: { name: 'k' } } }
  const { backups: found, unchecked } = await findDeleted(
    {
      namespace: 'shop',
      objects: [],
      backups,
      stop: new AbortController().signal,
      report() {},
      storedIndex: async ({ id }) => ({ namespaces: words[id] === '-' ? [] : [shop], resources: {} }),
      async listObjects({ id }) {
        downloads.push(id)
        if (words[id] === '!') throw new Error('corrupt')
        return [
          ...[...words[id]].map((name) => ({ resource: 'configmaps', name, hasOwner: false })),
          { resource: 'pods', name: id, hasOwner: true },
          { resource: 'events', name: id, hasOwner: false },
        ]
      },
    } as never,
    backups[0],
    [known as never],
  )
  return {
    found: found.map(({ backup, objects }) => `${backup.id}: ${objects}`),
    unchecked: unchecked.map(({ id }) => id).join(),
    downloads: downloads.join(),
  }
}

test('each deleted object is listed with the newest backup that has it', async () => {
  expect(await search('k k ka ka kab - kabc')).toMatchObject({
    found: ['2: configmaps/a', '4: configmaps/b', '6: configmaps/c'],
    unchecked: '',
  })
})

test('backups without the namespace are not downloaded, and an unreadable one is unchecked', async () => {
  expect(await search('k - ! k -')).toEqual({ found: [], unchecked: '2', downloads: '2,3' })
})

test('a search that reaches its limit has tried the oldest backup too', async () => {
  expect(await search('k k k k k k k ka', 3e8)).toEqual({
    found: ['7: configmaps/a'],
    unchecked: '3,5,6',
    downloads: '1,2,4,7',
  })
})
