import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { scratch } from '../../assets/scratch.ts'
import { isPossible, runOnEmptyHost, source } from './empty-host.ts'

const logName = '0000000000000000-0000000000000000.wal'

/** A stopped master with real data. The pod sees `/var/lib/fast` as `/log`, and the new log is the word "new". */
async function onMaster(
  program: string,
  { inPod = '/log/wal', onHost = '/var/lib/fast/wal', isVariable = false } = {},
) {
  const data = await scratch()
  const archive = readFileSync(new URL('./testdata/removed-member.base64', import.meta.url), 'utf8')
  execFileSync('tar', ['-xz', '-C', data], { input: Buffer.from(archive, 'base64') })
  const container = {
    name: 'etcd',
    image: 'etcd:3.6.4-0',
    command: ['etcd', '--data-dir=/var/lib/etcd', ...(isVariable ? [] : [`--wal-dir=${inPod}`])],
    env: isVariable ? [{ name: 'ETCD_WAL_DIR', value: inPod }] : [],
    volumeMounts: [{ name: 'log', mountPath: '/log' }],
  }
  const volumes = [{ name: 'log', hostPath: { path: '/var/lib/fast' } }]
  return runOnEmptyHost(`import fs from 'node:fs'
import { execFileSync } from 'node:child_process'
import { syncBuiltinESMExports } from 'node:module'
import { writeDurably } from ${source('base/system/files.ts')}
import { findCopies } from ${source('control-plane/kubeadm/agent/backups/copies.ts')}
import * as recovery from ${source('control-plane/kubeadm/agent/backups/recovery.ts')}
import { whyDataLost } from ${source('control-plane/kubeadm/agent/master/own-state.ts')}
import { salvageData } from ${source('control-plane/kubeadm/agent/backups/salvage.ts')}
execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', '/opt'])
const tool = (name, script) => writeDurably('/opt/holdfast/etcd/' + name, '#!/bin/sh\\n' + script, 0o755)
for (const name of ['etcd', 'etcdctl', 'etcdutl']) await tool(name, \`echo '{"revision":31}'\`)
await writeDurably('/opt/holdfast/etcd/image', '${container.image}')
const [blocked, running] = ['holdfast-recovery', 'manifests'].map((name) => '/etc/kubernetes/' + name + '/etcd.yaml')
const [walDir, log] = ['${onHost}', '${onHost}/${logName}']
const old = fs.readFileSync('${data}/member/wal/${logName}')
async function reset() {
  for (const path of ['/var/lib/etcd', '/var/lib/fast', '/etc/kubernetes']) fs.rmSync(path, { recursive: true, force: true })
  await writeDurably(blocked, ${JSON.stringify(JSON.stringify({ kind: 'Pod', spec: { containers: [container], volumes } }))})
  fs.mkdirSync('/etc/kubernetes/manifests')
  fs.cpSync('${data}/member/snap', '/var/lib/etcd/member/snap', { recursive: true })
  await writeDurably(log, old)
}
async function stage() {
  await writeDurably('/var/lib/etcd/next/member/wal/${logName}', 'new')
  await writeDurably('/var/lib/etcd/next/member/snap/db', 'new')
}
const kindOf = (file) => !fs.existsSync(file) ? 'none' : fs.readFileSync(file).equals(old) ? 'old' : fs.readFileSync(file).length === 3 ? 'new' : 'other'
const setAside = () => fs.globSync('/var/lib/etcd/set-aside-*/member/wal/*.wal').map(kindOf)
const start = () => recovery.resumePods({ pods: ['etcd'] })
const print = (value) => console.log(JSON.stringify(value))
await reset()
${program}`)
}

const usual = { inPod: '/var/lib/etcd/member/wal', onHost: '/var/lib/etcd/member/wal' }

describe.runIf(isPossible)('a member with --wal-dir', () => {
  test('is surveyed and salvaged like one without, whatever is left in member/wal', async () => {
    const read = `const { copies } = await findCopies()
print({ copies: copies.map(({ writtenMs, ...copy }) => ({ ...copy, hasTime: writtenMs > 0 })), salvage: await salvageData({ folder: '/var/lib/etcd', omit: [] }) })`

    const found = await onMaster(`await writeDurably('${usual.onHost}/${logName}', 'stale')\n${read}`)

    expect(found.copies).toMatchObject([{ kind: 'member', term: 2, hasTime: true }])
    expect(found.copies[0].unreadable).toBeUndefined()
    expect(found).toEqual(await onMaster(read, usual))
  })

  test('ETCD_WAL_DIR makes it neither damaged nor lost', async () => {
    const found = await onMaster(
      `await tool('systemctl', 'true')
const [{ unreadable }] = (await findCopies()).copies
print({ unreadable, lost: await whyDataLost('a', { etcd: fs.readFileSync(blocked, 'utf8') }) })`,
      { isVariable: true },
    )

    expect(found).toEqual({})
  })

  test('its snapshot is taken from a copy with that log', async () => {
    const copied =
      await onMaster(`await tool('cp', '/bin/cp "$@"; /bin/cp /var/lib/holdfast/etcd-alone/member/wal/*.wal /run/copied || :')
await recovery.snapshotData({ folder: '/var/lib/etcd' })
print(kindOf('/run/copied'))`)

    expect(copied).toBe('old')
  })

  test('a log disk that is not mounted is reported', async () => {
    const unmounted = await onMaster(`await writeDurably('/etc/fstab', '/dev/sdb /var/lib/fast xfs')
print((await findCopies()).unmounted)`)

    expect(unmounted).toContain('/var/lib/fast is not mounted')
  })

  test.each([{}, usual, { isVariable: true }])(
    'gets the new log, and the old one is set aside with its data: %j',
    async (place) => {
      const found = await onMaster(
        `await stage()
await recovery.placeData()
await start()
print([kindOf(log), setAside(), fs.existsSync(running), fs.globSync('/var/lib/etcd/{holdfast*,member/wal-*}')])`,
        place,
      )

      expect(found).toEqual(['new', ['old'], true, []])
    },
  )

  test('an exchange that is killed at any change leaves the old data whole, and never mixes it with the new', async () => {
    const outcomes = await onMaster(`let left = Infinity
for (const name of ['rename', 'rm', 'rmdir']) {
  const real = fs.promises[name]
  fs.promises[name] = (...args) => (left-- > 0 ? real(...args) : Promise.reject(new Error('killed')))
}
syncBuiltinESMExports()
const outcomes = []
for (let changes = 0, isDone = false; !isDone; changes++) {
  await reset()
  await stage()
  left = changes
  isDone = await recovery.placeData().then(() => true, () => false)
  left = Infinity
  const isListed = (await findCopies()).copies.some(({ term, unreadable }) => term === 2 && !unreadable)
  await start()
  outcomes.push([isListed, kindOf('/var/lib/etcd/member/snap/db'), kindOf(log), ...setAside()].join(' '))
}
print([...new Set(outcomes)])`)

    expect(outcomes).toEqual(['true other old', 'true none none old', 'true new new old'])
  })

  test('a log that etcd has written since an interrupted exchange counts again', async () => {
    const found = await onMaster(`await writeDurably('/var/lib/etcd/holdfast-log-gathered', '')
await writeDurably('${usual.onHost}/${logName}', 'stale')
fs.renameSync(blocked, running)
await recovery.stopControlPlane()
await start()
print(kindOf(log))`)

    expect(found).toBe('old')
  })
})
