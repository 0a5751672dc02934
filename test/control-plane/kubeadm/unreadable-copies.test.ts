import { describe, expect, test } from 'vitest'
import { HoldfastError } from '../../../src/base/errors.ts'
import { generationIn } from '../../../src/control-plane/kubeadm/agent/backups/copies.ts'
import { backupsOfHosts } from '../../../src/control-plane/kubeadm/etcd/backups.ts'
import { readHostFacts } from '../../../src/control-plane/kubeadm/host/facts.ts'
import { backupsFolder, settingsFile } from '../../../src/control-plane/kubeadm/host/paths.ts'
import { type Copy, decideRecovery } from '../../../src/core/quorum/recovery.ts'
import { scratch } from '../../assets/scratch.ts'
import { isPossible } from './empty-host.ts'
import { fakeRoot, nodeFiles, program } from './fake-root.ts'

const hourMs = 3_600_000
const good: Copy = {
  kind: 'member',
  where: 'a',
  generation: 2,
  attempt: 1,
  term: 3,
  index: 50,
  writtenMs: hourMs,
}
const bad: Copy = { ...good, where: 'b', generation: 1, index: 90, unreadable: 'invalid database' }
const genesis = { generation: 2, phase: 'formed' } as const
const decide = (copies: Copy[], chosen?: string) =>
  decideRecovery({ etcd: 'main', genesis, voters: 3, answering: 0, quorum: false, copies }, chosen)

test('a copy without a database says why it cannot be read', async () => {
  expect((await generationIn(await scratch(), false)).unreadable).toContain('member/snap/db')
})

test('the operator chooses if an unreadable copy may be the newest', () => {
  expect(decide([good, bad]).do).toBe('stop')
  expect(decide([bad])).toMatchObject({ do: 'rebuild', from: bad })
  for (const from of [good, bad])
    expect(decide([good, bad], from.where)).toMatchObject({ do: 'rebuild', from, generation: 3 })
})

test('damaged data that was set aside earlier does not hold up a recovery', () => {
  expect(decide([good, { ...bad, kind: 'set-aside', writtenMs: 0 }])).toMatchObject({
    do: 'rebuild',
    from: good,
  })
})

test('a master that answers but cannot list its backups is named', async () => {
  const host = { name: 'a', run: () => Promise.reject(new HoldfastError('host-command-failed', 'timed out')) }
  const named: string[] = []

  await backupsOfHosts({ dir: await scratch() }, [host as never]).list('try', ({ id }) => named.push(id))

  expect(named).toEqual(['a'])
})

describe.runIf(isPossible)("a master's backup directory", () => {
  const id = 'main-20270101t100000z'
  /** The record is corrupt, so it is named if it is found. */
  const recordIn = (folder: string) => ({ [`${folder}/try/u/${id}.json`]: '{' })
  async function namedOn(host: ReturnType<typeof fakeRoot>): Promise<string[]> {
    const named: string[] = []
    await backupsOfHosts({ dir: await scratch() }, [host]).list('try', (one) => named.push(one.id))
    return named
  }

  test('may be missing', async () => {
    expect(await namedOn(fakeRoot({}))).toEqual([])
  })

  test('may be a link to another disk', async () => {
    const files = { ...(await nodeFiles('master')), [settingsFile]: '{}', ...recordIn('/var/lib/large') }
    const host = fakeRoot(files, `mkdir -p /var/lib/holdfast; ln -sfn /var/lib/large ${backupsFolder}`)

    expect(await namedOn(host)).toEqual([id])
    expect((await readHostFacts(host, ['newestBackupAgeMs'])).newestBackupAgeMs).toBeLessThan(hourMs)
  })

  test('is reported if a part of it cannot be read, and the rest is listed', async () => {
    const find = program('find', `/usr/bin/find "$@"; echo "find: 'new': Input/output error" >&2; exit 1`)

    expect(await namedOn(fakeRoot({ ...recordIn(backupsFolder), ...find }))).toEqual(['a', id])
  })
})
