import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { findOldCopies } from '../../../src/control-plane/kubeadm/agent/backups/copies.ts'
import { wipedNodes } from '../../../src/control-plane/kubeadm/etcd/rebuild.ts'
import { surveyHosts } from '../../../src/control-plane/kubeadm/etcd/survey.ts'
import { recoverySnapshot, reservedFile } from '../../../src/control-plane/kubeadm/host/paths.ts'
import { scratch } from '../../assets/scratch.ts'
import { isPossible, runOnEmptyHost, source } from './empty-host.ts'
import { fakeRoot, program } from './fake-root.ts'

const fixture = (path: string) => Buffer.from(readFileSync(new URL(path, import.meta.url), 'utf8'), 'base64')

/** The data of an etcd 3.6 member that was removed from its cluster after 30 writes. */
async function removedMember(): Promise<string> {
  const folder = await scratch()
  execFileSync('tar', ['-xz', '-C', folder], { input: fixture('./testdata/removed-member.base64') })
  return folder
}

describe('on a host without etcd binaries or keys', () => {
  test('data is listed, even beside a truncated database', async () => {
    const folders = [await removedMember(), await removedMember()]
    truncateSync(`${folders[1]}/member/snap/db`, 20_000)

    const { copies, errors } = await findOldCopies({ folders })

    expect(copies).toMatchObject([
      { folder: folders[0], generation: 1, term: 2, clusterId: expect.stringContaining('4b9ed5baec6d326') },
    ])
    expect(copies[0]?.index).toBeGreaterThan(35)
    expect(errors).toEqual([expect.stringContaining(folders[1])])
  })

  test('data without its log is reported', async () => {
    const folder = await removedMember()
    rmSync(`${folder}/member/wal`, { recursive: true })
    writeFileSync(`${folder}/member/snap/db`, '/registry/configmaps/kube-public/cluster-info', { flag: 'a' })

    expect(await findOldCopies({ folders: [folder] })).toEqual({
      copies: [],
      errors: [expect.stringContaining('log is missing')],
    })
  })

  test.runIf(isPossible)('data with a separate log is listed', async () => {
    const folder = await removedMember()
    const command = ['etcd', `--data-dir=${folder}`, `--wal-dir=${folder}/log`]
    const { copies } = await findOldCopies({ folders: [folder] })

    const found = await runOnEmptyHost(`import { renameSync } from 'node:fs'
import { findOldCopies } from ${source('control-plane/kubeadm/agent/backups/copies.ts')}
import { writeDurably } from ${source('base/system/files.ts')}
await writeDurably('/etc/kubernetes/manifests/etcd.yaml', '${JSON.stringify({ spec: { containers: [{ command }] } })}')
renameSync('${folder}/member/wal', '${folder}/log')
console.log(JSON.stringify(await findOldCopies({ folders: ['${folder}'] })))`)

    expect(found.copies).toEqual([{ ...copies[0], index: expect.any(Number) }])
  })

  test('the last revision gives the generation', async () => {
    const folder = await removedMember()
    const file = `${folder}/member/snap/db`
    const key = (revision: number) => `${revision.toString(16).padStart(16, '0')}5f`
    writeFileSync(file, readFileSync(file, 'hex').replaceAll(key(31), key(5_000_000_031)), 'hex')

    expect((await findOldCopies({ folders: [folder] })).copies).toMatchObject([{ generation: 6 }])
  })

  const snapshot = (folder: string, hasManifest: boolean) =>
    runOnEmptyHost(`import { readFileSync } from 'node:fs'
import { snapshotData } from ${source('control-plane/kubeadm/agent/backups/recovery.ts')}
import { writeDurably } from ${source('base/system/files.ts')}
if (${hasManifest}) await writeDurably('/etc/kubernetes/manifests/etcd.yaml', 'kind: Pod')
const tail = () => readFileSync('${recoverySnapshot}').subarray(-32).toString('hex')
console.log(JSON.stringify(await snapshotData({ folder: '${folder}' }).then(tail, () => 'failed')))`)

  test.runIf(isPossible).each([false, true])(
    'a removed member yields a snapshot (manifest: %s)',
    async (has) => {
      const folder = await removedMember()
      const database = readFileSync(`${folder}/member/snap/db`)

      expect(await snapshot(folder, has)).toBe(createHash('sha256').update(database).digest('hex'))
    },
  )

  test.runIf(isPossible)('the WAL of a current member is never skipped', async () => {
    const folder = await removedMember()
    const log = fixture('../../kube/etcd/testdata/wal.base64')
    writeFileSync(`${folder}/member/wal/0000000000000000-0000000000000000.wal`, log)

    expect(await snapshot(folder, true)).toBe('failed')
  })
})

const hourMs = 3_600_000
const own = { generation: 1, attempt: 1, term: 3, index: 50, clusterId: 'ours', writtenMs: 9 * hourMs }
const old = { ...own, kind: 'set-aside', folder: '/var/lib/holdfast/etcd-2026', index: 20, writtenMs: hourMs }

/** Master a has its data, masters b and c have empty disks, and only worker w has old data. */
async function survey({
  copy = {},
  chosen = undefined,
  fails = '',
  ca = 'ours',
  reservedOn = '',
  worker = undefined,
}) {
  const [calls, warnings] = [[], []]
  const authority = (text) => ({
    '/etc/kubernetes/pki/ca.crt': `-----BEGIN CERTIFICATE-----\n${text}\n-----END CERTIFICATE-----\n`,
  })
  const printed = {
    a: { ...authority('ours'), '/etc/kubernetes/manifests/etcd.yaml': 'kind: Pod' },
    w: { ...authority(ca), folders: old.folder },
    x: authority('ours'),
  }
  if (reservedOn) printed[reservedOn][reservedFile] = JSON.stringify({ generations: { main: 4 } })
  const call = (what: string) => {
    calls.push(what)
    if (what === fails) throw new Error('broken')
  }
  const hostOf = (name: string) => ({
    name,
    async run(words: string[]) {
      call(`${name} ssh`)
      if (name === 'w' && worker) return worker.run(words)
      const found = Object.entries(printed[name] ?? {}).filter(([key]) => words.join().includes(key))
      return { stdout: found.map(([key, text]) => `${key} ${btoa(text)}`).join('\n') }
    },
  })
  const answers = {
    a: { uuid: 'u', copies: [{ ...own, kind: 'member', folder: '/var/lib/etcd' }] },
    w: { copies: [{ ...old, ...copy }], errors: [] },
  }
  const hosts = [...'abcwx'].map((name) => ({ name, role: name < 'w' ? 'master' : 'node' }))
  const context = {
    cluster: { metadata: { name: 'farm' }, spec: { hosts } },
    masters: [...'abc'].map(hostOf),
    wanted: [...'abc'],
    hostOf,
    etcd: () => Promise.reject(new Error('down')),
    agents: { run: async ({ name }) => call(`${name} agent`) ?? answers[name] },
  }
  const found = await surveyHosts(context, { chosen, backups: async () => [] }, ({ message }) =>
    warnings.push(message),
  )
  const [{ copies, decision }] = found.etcds
  return {
    ...found,
    calls,
    warnings,
    ranking: copies.map(({ where }) => where).join(''),
    from: decision.from?.where,
  }
}

test.each([
  ['older', {}, 'aw', 'a'],
  ['newer', { index: 90, writtenMs: 10 * hourMs }, 'wa', undefined],
  ['old, from an earlier cluster with the same ID', { term: 9 }, 'wa', undefined],
  ['old and foreign', { generation: 4, clusterId: 'other' }, 'aw', 'a'],
  ['recent and foreign', { clusterId: 'other', writtenMs: 10 * hourMs }, 'aw', undefined],
])('data on a worker that is %s is used only on request', async (_, copy, ranking, from) => {
  expect(await survey({ copy })).toMatchObject({ ranking, from })
  expect(await survey({ copy, chosen: 'w' })).toMatchObject({ from: 'w', masters: [{ id: 'a' }] })
})

test.each(['a', 'x'])('a generation that another operator reserved on %s is skipped', async (reservedOn) => {
  expect((await survey({ reservedOn })).etcds[0]?.decision).toMatchObject({ generation: 5 })
})

test('a host without data gets no agent, and a worker only one command', async () => {
  const { calls } = await survey({})

  expect(calls.filter((call) => /agent|^x/.test(call)).sort()).toEqual([
    'a agent',
    'a agent',
    'w agent',
    'x ssh',
  ])
})

const namesWorkerAndWipedMasters = [/^w /, /^b .*Node will be deleted/, /^c /].map((one) =>
  expect.stringMatching(one),
)

test.each(['w ssh', 'w agent'])('a failure of %s is only a warning', async (fails) => {
  expect(await survey({ fails })).toMatchObject({ from: 'a', warnings: namesWorkerAndWipedMasters })
})

test('a host of another cluster is left alone', async () => {
  const { calls, warnings } = await survey({ ca: 'other' })

  expect(calls).not.toContain('w agent')
  expect(warnings).toEqual(namesWorkerAndWipedMasters)
})

test('only a declared host that responds and has no credentials counts as wiped', () => {
  const files = { a: ['kubelet.conf'], b: [], c: ['pki/ca.crt'], undeclared: [] }
  const facts = new Map(Object.entries(files).map(([name, files]) => [name, { files }]))

  expect(
    wipedNodes(
      facts,
      [...'abcd'].map((name) => ({ name })),
    ),
  ).toEqual(['b'])
})

describe.runIf(isPossible)("a former master's disk", () => {
  test('is read even if the log is not in the data directory', async () => {
    const { ranking, warnings } = await survey({ worker: fakeRoot({ '/var/lib/etcd/member/snap/db': '' }) })

    expect(ranking).toBe('aw')
    expect(warnings.join()).not.toContain('searched')
  })

  test('causes a warning if it cannot be listed', async () => {
    const ls = program('ls', 'echo "ls: cannot access: Input/output error" >&2; exit 2')

    expect((await survey({ worker: fakeRoot(ls) })).warnings.join()).toMatch(/w .*Input\/output error/)
  })
})
