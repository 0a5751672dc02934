import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { type Target, targetIn } from '../../e2e/support/client.ts'
import { convertTo, hostBed, watchForOutage } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { expectNoSecret, expectSecret, install, installMs, runOldIn, writeSecret } from './old-cluster.ts'

/** A kubeadm cluster that dd27bbd converted and backed up. */
const bed = hostBed('abc')
const { run } = bed
let target: Target
let oldBackup: string

beforeAll(async () => {
  const release = await install('dd27bbd')
  const runOld = (words: string[]) => runOldIn(release, bed.computer, join(bed.computer, 'config'), words)
  target = targetIn(await kubeadmCluster(bed.hosts))
  // That release has these commands at the top level.
  await runOld(bed.adoption().slice(1))
  await runOld(convertTo('abc').slice(1))
  await writeSecret(target, 'first')
  oldBackup = JSON.parse(await runOld(['etcd', 'backup', 'now', 'shop', '--output=json']))[0].id
  await writeSecret(target, 'second')
}, installMs)

test('`update cluster` gives its hosts the agent, in place of the timer for backups', async () => {
  const { out } = await bed.start(['validate', 'cluster', 'shop', '--quick', '--output=json'])
  // That release has neither an agent nor today's redirect.
  const failing = JSON.parse(out).checks.filter(({ name, ok }) => !ok && name !== 'redirect')
  expect(failing).toMatchObject([{ name: 'agents', reason: expect.stringContaining('update cluster') }])
  // The old script refuses a disk that is mostly full, as this host's may be.
  const backUp = 'mkdir -p "$1"; mount -t tmpfs tmpfs "$1"; systemctl start holdfast-backup.service'
  for (const one of bed.hosts) await sh(one, backUp, '/var/lib/holdfast/etcd-backups')
  const expectNoOutage = await watchForOutage(target)

  await run(['update', 'cluster', 'shop', '--yes'])

  await expectNoOutage()
  for (const one of bed.hosts)
    await sh(
      one,
      'systemctl is-active holdfast-agent; nft list table ip holdfast-api | grep -q tproxy; ! systemctl cat holdfast-backup.timer',
    )
  expect(JSON.parse(await run(['update', 'cluster', 'shop', '--output=json'])).steps).toEqual([])
  await run(['validate', 'cluster', 'shop', '--quick', '--wait=2m'])
})

test('its backups restore, from this computer and from a master', async () => {
  const listed: { id: string; onMaster?: string; encrypted?: object }[] = JSON.parse(
    await run(['backup', 'list', 'shop', '--output=json']),
  )
  const onMaster = listed.find(({ onMaster, encrypted }) => onMaster && !encrypted)

  await run(['etcd', 'restore', oldBackup, '--name=shop', '--yes'])
  await expectSecret(target, 'first')
  await expectNoSecret(target, 'second')

  await run(['etcd', 'restore', `${onMaster?.id}`, '--name=shop', '--no-backup', '--yes'])
  await expectSecret(target, 'second')
})
