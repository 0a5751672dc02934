import { setTimeout as sleep } from 'node:timers/promises'
import { beforeEach, expect, test } from 'vitest'
import { sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { afterMs, healingBed } from '../../e2e/support/healing-bed.ts'
import { hostFaults } from '../../e2e/support/host-faults.ts'
import { leaderFirst, untilMasters, untilNoted, votersOf } from '../../e2e/support/pool.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** A master fails while the spare cannot take its place. */
const farm = healingBed()
const { bed, untilWhole } = farm
const { applyTo } = hostFaults(bed)

beforeEach(() => farm.forgetFailures())

test('a master whose disk is missing stays while kubeadm runs, and while no spare is ready', async () => {
  const { masters, spare } = await untilWhole()
  const [leader, other, diskless] = await leaderFirst(masters)
  const before = await votersOf(leader)
  // It waits for its input.
  await sh(
    other,
    'systemd-run --unit=kubeadm sh -c "sleep 600 | kubeadm config validate --config=/dev/stdin"',
  )
  await sh(diskless, 'touch /root/no-disk; sync')
  await restartHost(bed.home, diskless)

  await untilNoted(masters, `it is left alone: kubeadm is running on ${other.name}`)
  await applyTo(spare, 'agent-dies')
  await sleep(afterMs)
  await sh(other, 'systemctl stop kubeadm')
  await untilNoted(masters, 'it is left alone: no spare is ready')
  await sleep(afterMs + 5_000)

  expect(await votersOf(leader)).toEqual(before)
  await applyTo(spare, 'agent-starts')
  await untilMasters(farm.client, [leader, other, spare])
  await sh(diskless, 'rm /root/no-disk; sync')
  await restartHost(bed.home, diskless)
  expect((await untilWhole()).spare).toBe(diskless)
})

test('no master is removed for a spare that rejects connections, or whose disk is read-only', async () => {
  const { masters, spare } = await untilWhole()
  const [leader, stopped] = await leaderFirst(masters)
  const before = await votersOf(leader)
  await applyTo(spare, 'refuses 2380')

  await applyTo(stopped, 'moves-manifest')
  await untilNoted(masters, `cannot connect to the etcd ports on ${spare.name}`)
  await sleep(afterMs)
  await applyTo(spare, 'turns-read-only')
  await untilNoted(masters, 'it cannot write to its disk')
  await applyTo(spare, 'is-connected')
  await sleep(15_000)

  expect(await votersOf(leader)).toEqual(before)
  expect(await sh(spare, 'ss -Hltn')).toContain(':2380')
  await applyTo(spare, 'turns-writable')
  await eventually('the spare votes', 120_000, async () =>
    expect(await votersOf(leader)).toHaveProperty(spare.name),
  )
  await sleep(10_000)
  expect((await sh(stopped, 'ls /etc/kubernetes/manifests')).match(/kube-/g)).toHaveLength(3)
  await applyTo(stopped, 'returns-manifest')
  expect((await untilWhole()).spare).toBe(stopped)
})

test('a master with a read-only disk is replaced, once the spare can start a pod', async () => {
  const { masters, spare } = await untilWhole()
  const [leader, broken] = await leaderFirst(masters)
  const before = await votersOf(leader)
  await sh(spare, 'mount --bind -o ro /etc/kubernetes /etc/kubernetes')

  await applyTo(broken, 'turns-read-only')
  await untilNoted(masters, 'it cannot write to its disk: /etc/kubernetes')
  await sh(spare, 'systemctl stop containerd')
  await untilNoted(masters, 'its container runtime is not responding')
  await sh(spare, 'umount --lazy /etc/kubernetes')
  await sleep(10_000)

  expect(await votersOf(leader)).toEqual(before)
  await sh(spare, 'systemctl start containerd kubelet')
  await eventually('the spare votes', 180_000, async () =>
    expect(await votersOf(leader)).toHaveProperty(spare.name),
  )
  await applyTo(broken, 'turns-writable')
  expect((await untilWhole()).spare).toBe(broken)
})

test('a learner that stalls and dies is removed, and the former master takes the vacancy', async () => {
  const { masters, spare } = await untilWhole()
  const [leader, dead] = await leaderFirst(masters)
  const members = () => withEtcdctl(leader, 'etcdctl member list')
  // No test of a spare finds this.
  const stall = 'for _ in $(seq 3000); do pkill -STOP -x etcd; sleep 0.1; done'
  await sh(spare, 'systemd-run --unit=stall sh -c "$1"', stall)

  await applyTo(dead, 'dies')
  await eventually('it is a learner', 120_000, async () => expect(await members()).toContain(spare.address))
  await sleep(15_000)
  expect(Object.keys(await votersOf(leader))).toHaveLength(2)
  await applyTo(spare, 'dies')
  await applyTo(dead, 'returns')

  await untilMasters(farm.client, masters)
  await applyTo(spare, 'returns')
  expect((await untilWhole()).spare).toBe(spare)
})
