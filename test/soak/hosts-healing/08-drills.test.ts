import { expect, onTestFinished, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { lenient, traces } from '../../e2e/support/drills.ts'
import { healingBed } from '../../e2e/support/healing-bed.ts'
import { bootAgain } from '../../e2e/support/host-bed.ts'
import { onEach } from '../../e2e/support/outages.ts'
import { leaderFirst, votersOf } from '../../e2e/support/pool.ts'

const { bed, untilWhole } = healingBed()
const reboots = bootAgain(bed)

test('a drill is not run without consent, or on a shared disk', async () => {
  const offers = JSON.parse(await bed.run(['drill', 'list', '-o', 'json']))
  const unasked = await bed.start(['drill', 'run', 'partition', '-o', 'json'])
  const sharedDisk = await bed.start(['drill', 'run', 'full-disk', '--yes', '-o', 'json'])

  const refused = offers.filter(({ refusal }) => refusal).map(({ name }) => name)
  expect(refused).toEqual(['lose-zone', 'store-down'])
  expect(unasked.out).toContain('drill-not-confirmed')
  expect(sharedDisk.out).toContain('etcd shares its disk')
})

async function passes(name: string, ...words: string[]) {
  const { out, said } = await bed.start(['drill', 'run', name, '--yes', '-o', 'json', ...lenient, ...words])

  expect(out, said).toContain('"reports"')
  const [{ judgement, consistency, verdict, faults }] = JSON.parse(out).reports
  console.log(
    `${name}: ${verdict.failed} of ${verdict.sent} failed, gap ${Math.round(verdict.longestGapMs)} ms, ` +
      `the fault lasted ${faults[0].lastedMs} ms, full recovery after ${faults[0].fullStrengthMs} ms`,
  )
  expect(judgement, said).toEqual({ passed: true, reasons: [] })
  expect(consistency.linearizable).toBe('yes')
  expect(faults[0].detectedMs, 'the drill has seen its fault').toBeGreaterThan(0)
  for (const host of bed.hosts) expect((await sh(host, traces)).trim()).toBe('')
  return faults[0].machines[0]
}

const voters = () => Promise.any(bed.hosts.map(votersOf))

test('kill-master lets the spare take over, and the master returns as the spare', async () => {
  const { spare } = await untilWhole()

  const victim = await passes('kill-master')

  expect(reboots).toEqual([victim])
  expect(await voters()).toHaveProperty(spare.name)
  expect((await untilWhole()).spare.name).toBe(victim)
})

test('lose-volumes gives a master a new member, and keeps its old data', async () => {
  const before = await voters()
  for (const host of bed.hosts) await sh(host, 'touch /root/before-drill')

  const victim = await passes('lose-volumes')

  const after = await voters()
  expect(Object.keys(after).sort()).toEqual(Object.keys(before).sort())
  expect(after[victim]).not.toBe(before[victim])
  // After 07-recoveries, two hosts have no mount for etcd, and keep old data outside its directory.
  const host = bed.host(victim.at(-1))
  const hasMount = (await sh(host, 'cat /proc/mounts')).includes(' /var/lib/etcd ')
  const [folder, name] = hasMount ? ['/var/lib/etcd', 'set-aside-*'] : ['/var/lib/holdfast', 'etcd-2*']
  const find = 'find "$1" -maxdepth 1 -name "$2" -newer /root/before-drill -exec ls {}/member/wal \\;'
  expect(await sh(host, find, folder, name)).toContain('.wal')
})

test('hang-machine lets the spare replace the leader, although two drills have just cost a member', async () => {
  const [leader] = await leaderFirst((await untilWhole()).masters)

  expect(await passes('hang-machine', '--on=leader')).toBe(leader.name)

  expect((await untilWhole()).spare).toBe(leader)
})

test.each(['hang-etcd', 'kill-apiserver', 'hang-apiserver'])('%s', (name) => passes(name))

test('an expired certificate is renewed', () => passes('expired-certificate'))

test('a drill works although the operator reaches nothing but SSH', async () => {
  const rule = `ip saddr ${bed.address(1)} tcp dport != 22 reject with tcp reset`
  for (const host of bed.hosts)
    await sh(
      host,
      `nft 'table ip bastion { chain in { type filter hook prerouting priority -400; ${rule}; }; }'`,
    )
  onTestFinished(() => onEach(bed.hosts, 'nft delete table ip bastion'))

  await passes('partition', '--for=10s')
})
