import { generateKeyPairSync } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeEach, expect, test } from 'vitest'
import { kubectl, sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { ensure } from '../../e2e/support/client.ts'
import { afterMs, healingBed } from '../../e2e/support/healing-bed.ts'
import { hostFaults, letterOf } from '../../e2e/support/host-faults.ts'
import { leaderFirst, leads, untilMasters, votersOf } from '../../e2e/support/pool.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

/** Histories in which an agent could make a cluster worse. */
const farm = healingBed()
const { bed, untilWhole, validated } = farm
const { applyTo } = hostFaults(bed)

beforeEach(() => farm.forgetFailures())

test("the spare stays one between an administrator's `member remove` and `member add`", async () => {
  const { masters, spare } = await untilWhole()
  const [leader, replaced] = await leaderFirst(masters)

  await applyTo(replaced, 'is-removed')
  await validated(/etcd has 2 of 3 voters, and healing removed none/)
  await sleep(afterMs)
  expect(await withEtcdctl(leader, 'etcdctl member list')).not.toContain(spare.address)
  await applyTo(replaced, 'is-added')

  expect(await untilWhole()).toEqual({ masters, spare })
})

test('a leader with two broken links removes no master, and writes continue when it fails', async () => {
  const { masters, spare } = await untilWhole()
  const [leader, cut, witness] = await leaderFirst(masters)
  const before = await votersOf(leader)
  const writer = await startWriter(farm.client, 10_000)

  await applyTo(leader, `is-cut-from ${letterOf(cut)},${letterOf(spare)}`)
  await eventually('another master leads', 90_000, async () => expect(await leads(witness)).toBe(true))
  await sleep(afterMs + 15_000)
  expect(await votersOf(witness)).toEqual(before)
  await applyTo(leader, 'dies')

  await eventually('a write', 30_000, () =>
    ensure(farm.client, '/api/v1/namespaces/default/configmaps', {
      metadata: { name: 'without-the-leader' },
    }),
  )
  await applyTo(leader, 'returns')
  await untilWhole()
  expect((await writer.stop()).lost).toEqual([])
})

test('a master that keeps hanging is replaced', async () => {
  const { masters, spare } = await untilWhole()
  const [leader, other, flapping] = await leaderFirst(masters)
  const flap = 'for _ in $(seq 15); do pkill -STOP -x etcd; sleep 14; pkill -CONT -x etcd; sleep 4; done'

  await sh(
    flapping,
    'systemd-run --unit=flap --property=ExecStopPost="-pkill -CONT -x etcd" sh -c "$1"',
    flap,
  )

  await untilMasters(farm.client, [leader, other, spare])
  await sh(flapping, 'systemctl stop flap')
  expect((await untilWhole()).spare).toBe(flapping)
})

test('a master that is reverted to old keys stays a spare until an update gives it the new ones', async () => {
  const { masters, spare } = await untilWhole()
  const [, reverted] = await leaderFirst(masters)
  // A rotation would take ten minutes, so the snapshot gets other keys instead.
  const old = generateKeyPairSync('rsa', { modulusLength: 2048 })
  const pki = '/root/old/etc/kubernetes/pki'
  await applyTo(reverted, 'is-snapshotted')
  await sh(reverted, 'mkdir -p "$1"', pki)
  await reverted.host.writeFile(`${pki}/sa.key`, old.privateKey.export({ type: 'pkcs1', format: 'pem' }))
  await reverted.host.writeFile(`${pki}/sa.pub`, old.publicKey.export({ type: 'spki', format: 'pem' }))
  await sh(reverted, 'cd /root/old; tar --append --file=/root/snapshot.tar etc/kubernetes/pki/sa.*')

  await applyTo(reverted, 'is-reverted')

  await eventually('the spare votes', 240_000, async () =>
    expect(await votersOf(spare)).toHaveProperty(spare.name),
  )
  const now = await untilWhole()
  expect(now.spare).toBe(reverted)
  const token = (await kubectl(spare, 'create', 'token', 'default')).trim()
  for (const master of now.masters) {
    const own = ['--server=https://127.0.0.1:6443', '--insecure-skip-tls-verify', `--token=${token}`]
    await sh(master, 'kubectl "$@" get --raw=/api', ...own)
  }
  await validated(new RegExp(`${reverted.name}: this spare cannot replace a master: its keys differ`))
  await bed.run(['update', 'cluster', 'farm', '--yes'])
  await eventually('it is ready', 90_000, async () =>
    expect((await bed.start(['validate', 'cluster', 'farm', '--quick'])).said).not.toContain(
      'this spare cannot',
    ),
  )
})

test('an update repairs a member that lost its data while the agents cannot', async () => {
  const { masters } = await untilWhole()
  const [leader, emptied] = await leaderFirst(masters)
  const before = await votersOf(leader)
  for (const master of masters) await applyTo(master, 'agent-dies')

  await applyTo(emptied, 'loses-data')
  await bed.run(['update', 'cluster', 'farm', '--yes'])

  await untilMasters(farm.client, masters)
  expect((await votersOf(leader))[emptied.name]).not.toBe(before[emptied.name])
  for (const master of masters) await applyTo(master, 'agent-starts')
})
