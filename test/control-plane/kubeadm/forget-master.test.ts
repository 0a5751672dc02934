import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { masterPathsOf } from '../../../src/control-plane/kubeadm/host/leftovers.ts'
import { planLeftovers } from '../../../src/control-plane/kubeadm/plan/leftovers.ts'
import { createSealingKey, publicHalfOf } from '../../../src/state/backups/age.ts'
import { scratch } from '../../assets/scratch.ts'
import { isPossible, runOnEmptyHost, source } from './empty-host.ts'

const marker = 'a-password-of-the-cluster'
const backupKey = createSealingKey()

const podOf = (name: string, flags: string[], folder: string): string =>
  JSON.stringify({
    spec: {
      containers: [{ name, command: [name, ...flags], volumeMounts: [{ name: 'v', mountPath: '/in-pod' }] }],
      volumes: [{ name: 'v', hostPath: { path: folder } }],
    },
  })
const etcd = podOf('etcd', ['--data-dir=/in-pod'], '/var/lib/fast disk')
const apiserver = podOf(
  'kube-apiserver',
  ['--audit-log-path=/in-pod/audit.log', '--encryption-provider-config=/in-pod/keys.yaml'],
  '/etc/own',
)
const pods = { etcd, 'kube-apiserver': apiserver }

/** What may be the only copy. */
const records = [
  '/etc/own/audit.log',
  '/etc/own/audit-2027-01-01T10-00-00.000.log',
  '/etc/kubernetes/tmp/kubeadm-backup-etcd-2027-01-01-10-00-00/etcd/member/snap/db',
  '/var/lib/fast disk/set-aside-20270101t100000/member/snap/db',
  '/var/lib/holdfast/etcd-20260101t100000/member/wal/0-0.wal',
  '/var/lib/holdfast/etcd-backups/shop/u/main-20260101t100000z.db',
]
const scratchFiles = [
  '/var/lib/fast disk/next/member/snap/db',
  ...['etcd-rebuild.db', 'etcd-alone/member/snap/db', 'backup-main.db', 'open/1/db'].map(
    (name) => `/var/lib/holdfast/${name}`,
  ),
]
/** As Kubespray and editors leave them. */
const keyCopies = ['admin.conf.old', 'pki/front-proxy-client.key.old', 'pki/ca.key~'].map(
  (name) => `/etc/kubernetes/${name}`,
)
const oldKeys = [
  '/etc/own/keys.yaml',
  ...keyCopies,
  '/var/lib/holdfast/before-renewal-20270101t100000/etc/kubernetes/admin.conf',
]
const keys = [
  ...['pki/ca.key', 'pki/holdfast-key-history.json', 'admin.conf', 'apiserver/encryption.json'].map(
    (name) => `/etc/kubernetes/${name}`,
  ),
  '/var/lib/holdfast/kubernetes-before/apiserver/encryption.json',
]

/** Runs a program on a host where these files contain the marker. */
const onHost = (files: readonly string[], program: string) =>
  runOnEmptyHost(`import * as fs from 'node:fs'
import { execFileSync, spawnSync } from 'node:child_process'
import { zstdDecompressSync } from 'node:zlib'
import { randomBytes } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { tasks } from ${source('control-plane/kubeadm/agent/tasks.ts')}
import { findLeftovers, hasLeftovers } from ${source('control-plane/kubeadm/host/leftovers.ts')}
import { localHost } from ${source('base/exec/local.ts')}
import { writeDurably } from ${source('base/system/files.ts')}
import { decrypt } from ${source('state/backups/age.ts')}
const [marker, files, pods, backupKey] = ${JSON.stringify([marker, files, pods, backupKey])}
const sealing = ${JSON.stringify({ publicPems: [publicHalfOf(backupKey)], masterPaths: masterPathsOf([{ pods }]) })}
for (const path of files) await writeDurably(path, marker + path)
const plain = () => spawnSync('grep', ['-rlF', marker, '/etc', '/var/lib'], { encoding: 'utf8' }).stdout.split('\\n').filter(Boolean).sort()
const open = async (path) => String(zstdDecompressSync(await buffer(decrypt(backupKey, path + '.zst.age'))))
const isPlanned = async (isSpare = false) => hasLeftovers(await findLeftovers(localHost(), sealing.masterPaths, isSpare))
const beMaster = () => writeDurably('/etc/kubernetes/manifests/etcd.yaml', pods.etcd)
const beSpare = () => tasks['keep-spare-manifests']({ manifests: { ...pods, 'kube-scheduler': '{}', 'kube-controller-manager': '{}' } })
const print = (value) => process.stdout.write(JSON.stringify(value))
${program}`)

describe.runIf(isPossible)('a host holds only what its role needs', () => {
  test('a demoted master keeps nothing in plain text, and the backup key opens its records', async () => {
    const sealed = [...records, ...keyCopies, '/etc/own/keys.yaml']
    const all = [...records, ...scratchFiles, ...oldKeys, ...keys, '/var/lib/fast disk/member/snap/db']

    const found = await onHost(
      all,
      `await beMaster()
const before = plain()
await tasks['forget-master']({ ...sealing, keepsData: true })
const own = fs.globSync('/var/lib/holdfast/etcd-2*/member/snap').map((folder) => folder + '/db')
print({ before, after: plain(), opened: await Promise.all([...${JSON.stringify(sealed)}, ...own].map(open)) })`,
    )

    expect(found).toEqual({
      before: all.toSorted(),
      after: [],
      opened: [...sealed, all.at(-1)].map((path) => marker + path),
    })
  })

  test('a worker that an earlier release demoted is found and cleared, but keeps what is not ours', async () => {
    const others = [
      '/etc/kubernetes/admin.conf',
      '/etc/kubernetes/admin.conf.before-holdfast',
      '/var/lib/etcd/member/snap/db',
      '/var/lib/holdfast/claims/a/db',
    ]

    const found = await onHost(
      [...records, ...scratchFiles, ...oldKeys, ...others],
      `const before = await isPlanned()
await tasks['seal-leftovers'](sealing)
print([before, plain(), await isPlanned()])`,
    )

    expect(found).toEqual([true, others, false])
  })

  test('a spare keeps its keys and the file for its audit log, and a master keeps everything', async () => {
    const found = await onHost(
      [...records, ...oldKeys, ...keys],
      `await beSpare(); await beMaster()
await tasks['seal-leftovers'](sealing)
const asMaster = plain().length
fs.rmSync('/etc/kubernetes/manifests/etcd.yaml')
await tasks['seal-leftovers'](sealing)
print([asMaster, plain(), fs.statSync('/etc/own/audit.log').size, await isPlanned(true)])`,
    )

    expect(found).toEqual([
      records.length + oldKeys.length + keys.length,
      [...oldKeys, ...keys].sort(),
      0,
      false,
    ])
  })

  test("a host that was never a master keeps an administrator's key file", async () => {
    expect(await onHost(['/etc/own/keys.yaml'], 'print(await isPlanned())')).toBe(false)
  })

  test('on a full disk the plain data stays, and a rerun finds the master and finishes', async () => {
    const found = await onHost(
      [],
      `fs.mkdirSync('/var/lib/fast disk')
execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', '/var/lib/fast disk'])
await writeDurably('/var/lib/fast disk/member/snap/db', marker + randomBytes(525_000).toString('base64'))
await beMaster()
const forget = () => tasks['forget-master']({ ...sealing, keepsData: true }).then(() => 'done', (error) => error.message)
const isFound = () => fs.existsSync('/etc/kubernetes/holdfast-stopped/etcd.yaml')
const first = [await forget(), plain().length, isFound()]
execFileSync('mount', ['-o', 'remount,size=4m', '/var/lib/fast disk'])
const second = [await forget(), plain().length, isFound()]
const [folder] = fs.globSync('/var/lib/fast disk/set-aside-*')
print([first, second, (await open(folder + '/member/snap/db')).length - marker.length])`,
    )

    expect(found).toEqual([[expect.stringContaining('ENOSPC'), 1, true], ['done', 0, false], 700_000])
  })

  test('a second demotion does not overwrite the audit log of the first', async () => {
    const found = await onHost(
      ['/etc/own/audit.log'],
      `await tasks['seal-leftovers'](sealing)
await writeDurably('/etc/own/audit.log', 'second')
await tasks['seal-leftovers'](sealing)
print(await Promise.all(fs.globSync('/etc/own/*.zst.age').map((path) => open(path.slice(0, -8)))))`,
    )

    expect(found.sort()).toEqual([`${marker}/etc/own/audit.log`, 'second'])
  })

  test.each([
    ['worker', 'ca'],
    ['spare', 'ca'],
    ['worker', 'another CA'],
  ])('a recovery reads the sealed data of a %s, if the masters have %s', async (role, ca) => {
    const original = await scratch()
    const archive = readFileSync(new URL('./testdata/removed-member.base64', import.meta.url), 'utf8')
    execFileSync('tar', ['-xz', '-C', original], { input: Buffer.from(archive, 'base64') })

    const found = await onHost(
      [],
      `const { fetchSnapshot } = await import(${source('control-plane/kubeadm/etcd/fetch-snapshot.ts')})
const { snapshotKeyOf, sealingKeyOf } = await import(${source('control-plane/kubeadm/pki/snapshot-key.ts')})
const folder = '/var/lib/holdfast/etcd-20270101t100000'
fs.cpSync('${original}', folder, { recursive: true })
const list = async () => (await tasks['old-copies']({ folders: [folder] })).copies
const before = await list()
if ('${role}' === 'worker') await tasks['seal-leftovers']({ ...sealing, publicPems: [...sealing.publicPems, sealingKeyOf(snapshotKeyOf('ca'))] })
else {
  await writeDurably('/etc/kubernetes/pki/etcd/ca.key', 'ca')
  await writeDurably('/etc/holdfast/host.json', JSON.stringify({ node: 'a', address: '', role: 'master', declaration: '', agentSha256: '', hasAddons: false, backupKeys: sealing.publicPems }))
  await beSpare()
  await tasks['stand-by']({ etcdManifest: '' })
}
const master = { readFile: async () => '${ca}', run: async () => ({ stdout: '' }) }
await fetchSnapshot({ agents: { run: (_, name, request) => tasks[name](request) }, masters: [master] }, localHost(), folder, '/run/snapshot', ${ca === 'ca' ? 'undefined' : 'backupKey'})
const left = fs.globSync('/var/lib/holdfast/**/{db,*.db,*.wal}')
print({ before, after: await list(), left, sha256: fs.readFileSync('/run/snapshot').subarray(-32).toString('hex') })`,
    )

    expect(found.before).toHaveLength(1)
    expect(found).toMatchObject({
      after: found.before,
      left: [],
      sha256: createHash('sha256')
        .update(readFileSync(`${original}/member/snap/db`))
        .digest('hex'),
    })
  })
})

test('a plan clears the hosts that no demotion clears', () => {
  const retire = { action: 'retire-master', nodes: ['a'], where: '', reason: '', votersAfter: 3 } as const

  expect(planLeftovers([retire], ['a', 'w'], 3)).toMatchObject([
    { action: 'encrypt-leftovers', nodes: ['w'] },
  ])
  expect(planLeftovers([retire], ['a'], 3)).toEqual([])
})
