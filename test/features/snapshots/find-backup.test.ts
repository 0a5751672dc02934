import { expect, test } from 'vitest'
import { HoldfastError } from '../../../src/base/errors.ts'
import { backupsOfHosts } from '../../../src/control-plane/kubeadm/etcd/backups.ts'
import { findBackup } from '../../../src/features/snapshots/find-backup.ts'
import { sampleBackup } from '../../state/backups/sample.ts'

/** One character a backup, newest first: the namespace's create revision, absent (-), terminating (t) or corrupt (!). */
async function search(history: string, { isIndexed = true, sizeBytes = 1 } = {}) {
  const backups = [...history].map((_, at) =>
    sampleBackup(new Date(Date.now() - at * 60_000), {
      id: `#${at}`,
      revision: history.length - at,
      sizeBytes,
    }),
  )
  const [warnings, downloads]: string[][] = [[], []]
  async function indexOf(backup) {
    const state = history[backups.indexOf(backup)]
    if (state === '!') throw new HoldfastError('backup-damaged', 'corrupt')
    const shop = { name: 'shop', createRevision: Number(state), isTerminating: state === 't' }
    return { namespaces: state === '-' ? [] : [shop], resources: {} }
  }
  const found = await findBackup({
    cluster: 'try',
    namespace: 'shop',
    objects: [],
    backups,
    stop: new AbortController().signal,
    report: (event) => event.type === 'warning' && warnings.push(event.message),
    storedIndex: async (backup) => (isIndexed ? indexOf(backup).catch(() => undefined) : undefined),
    buildIndex(backup) {
      downloads.push(backup.id)
      return indexOf(backup)
    },
  }).then(
    ({ backup }) => backup.id,
    ({ code }) => code,
  )
  return { found, named: warnings.map((text) => text.match(/#\d/g)?.at(-1)), downloads }
}

test.each([
  ['111', '#0', []],
  ['-t11', '#2', []],
  ['-----4---', '#5', []],
  ['55-t11', '#0', ['#4']],
  ['-!1', '#2', ['#1']],
  ['-t-', 'object-not-found', []],
  ['!!', 'backup-damaged', ['#0', '#1']],
  ['', 'backup-not-found', []],
])('the history "%s" gives %s, and warns about %j', async (history, found, named) => {
  for (const isIndexed of [true, false])
    expect(await search(history, { isIndexed })).toMatchObject({ found, named })
})

test('only backups without an index are downloaded, and only if they matter', async () => {
  expect((await search('--111')).downloads).toEqual([])
  expect((await search('-1111', { isIndexed: false })).downloads).toEqual(['#0', '#1'])
  expect(await search('5---1', { isIndexed: false, sizeBytes: 2e9 })).toMatchObject({
    downloads: ['#0', '#1'],
    named: ['#2'],
  })
})

test.each(['host-login-failed', 'host-key-changed', 'host-unreachable'] as const)(
  'a listing warns once about %s',
  async (code) => {
    const host = { name: 'cp-1', run: () => Promise.reject(new HoldfastError(code, 'refused')) }
    const events: unknown[] = []
    const store = backupsOfHosts({ dir: '/nonexistent' }, [host as never], (event) => events.push(event))

    expect([await store.list('try'), await store.list('try')]).toEqual([[], []])

    expect(events).toEqual([{ type: 'warning', message: expect.stringContaining('cp-1') }])
  },
)
