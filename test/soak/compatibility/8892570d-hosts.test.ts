import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { type Target, targetIn } from '../../e2e/support/client.ts'
import { convertTo, hostBed, watchForOutage } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { expectNoSecret, expectSecret, install, installMs, runOldIn, writeSecret } from './old-cluster.ts'

/** A kubeadm cluster that 8892570d converted and backed up. */
const bed = hostBed('abc')
const { run } = bed
let runOld: (words: string[]) => Promise<string>
let target: Target
let oldBackup: string

beforeAll(async () => {
  const release = await install('8892570d')
  runOld = (words) => runOldIn(release, bed.computer, join(bed.computer, 'config'), words)
  target = targetIn(await kubeadmCluster(bed.hosts))
  // That release has these commands at the top level.
  await runOld(bed.adoption().slice(1))
  await runOld(convertTo('abc').slice(1))
  await writeSecret(target, 'first')
  oldBackup = JSON.parse(await runOld(['etcd', 'backup', 'now', 'shop', '--output=json']))[0].id
  await writeSecret(target, 'second')
}, installMs)

const agents = () => Promise.all(bed.hosts.map((one) => sh(one, 'grep agentSha256 /etc/holdfast/host.json')))

test('`update cluster` gives its hosts today’s agent without an outage, and the old release still reads it', async () => {
  await run(['validate', 'cluster', 'shop', '--quick', '--wait=2m'])
  const before = await agents()
  const expectNoOutage = await watchForOutage(target)

  await run(['update', 'cluster', 'shop', '--yes'])

  await expectNoOutage()
  for (const agent of await agents()) expect(before).not.toContain(agent)
  expect(JSON.parse(await run(['update', 'cluster', 'shop', '--output=json'])).steps).toEqual([])
  await runOld(['validate', 'cluster', 'shop', '--wait=2m'])
})

test('its backup restores', async () => {
  await run(['etcd', 'restore', oldBackup, '--name=shop', '--yes'])

  await expectSecret(target, 'first')
  await expectNoSecret(target, 'second')
})

test('its conversion can be undone', async () => {
  await run(['host', 'convert', 'shop', '--undo', '--yes'])

  const machines = JSON.parse(await run(['get', 'machines', 'shop', '--output=json']))
  expect(machines.filter(({ role }) => role === 'master')).toHaveLength(1)
  await expectSecret(target, 'first')
})
