import { expect, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { lenient, traces } from '../../e2e/support/drills.ts'
import { bootAgain, hostBed } from '../../e2e/support/host-bed.ts'
import { votersOf } from '../../e2e/support/pool.ts'
import { eventually } from '../../e2e/support/wait.ts'

const bed = hostBed('abcd')
const reboots = bootAgain(bed)

test('three masters and a spare share an address, and a drill is not run without consent', async () => {
  const hosts = bed.hosts.map(({ name, ssh }, at) => ({ name, role: at < 3 ? 'master' : 'spare', ...ssh }))
  const addons = { storage: false, loadBalancer: false, metricsServer: false }
  const balancer = { kind: 'vip', address: bed.address(100) }
  const spec = { cloud: 'hosts', hosts, addons, balancer, repair: { after: '45s', boot: '30s' } }
  const file = await bed.declare(spec)
  await bed.run(['create', '-f', file, '--accept-new-host-keys'])
  await bed.run(['update', 'cluster', 'farm', '--yes'])
  await bed.run(['validate', 'cluster', 'farm', '--quick', '--wait', '2m'])

  const offers = JSON.parse(await bed.run(['drill', 'list', '-o', 'json']))
  const unasked = await bed.start(['drill', 'run', 'partition', '-o', 'json'])
  const sharedDisk = await bed.start(['drill', 'run', 'full-disk', '--yes', '-o', 'json'])

  const refused = offers.filter(({ refusal }) => refusal).map(({ name }) => name)
  expect(refused).toEqual(['lose-zone', 'store-down'])
  expect(unasked.out).toContain('drill-not-confirmed')
  expect(sharedDisk.out).toContain('etcd shares its disk')
})

async function passes(name: string) {
  const { out, said } = await bed.start(['drill', 'run', name, '--yes', '-o', 'json', ...lenient])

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
const untilSpareIs = (name: string) =>
  eventually('it is the spare', 120_000, async () =>
    expect(await bed.run(['validate', 'cluster', 'farm', '--quick'])).toMatch(
      new RegExp(`Self-healing is ready +yes +spare: ${name}`),
    ),
  )

test('kill-master lets the spare take over, and the master returns as the spare', async () => {
  const victim = await passes('kill-master')

  expect(reboots).toEqual([victim])
  expect(await voters()).toHaveProperty('host-d')
  await untilSpareIs(victim)
})

test('lose-volumes gives a master a new member, and keeps its old data', async () => {
  const before = await voters()

  const victim = await passes('lose-volumes')

  const after = await voters()
  expect(Object.keys(after).sort()).toEqual(Object.keys(before).sort())
  expect(after[victim]).not.toBe(before[victim])
  await sh(bed.host(victim.at(-1)), 'ls -d /var/lib/holdfast/etcd-2*/member/wal')
})

test('hang-machine lets the spare replace the leader, although two drills have just cost a member', async () => {
  await untilSpareIs(await passes('hang-machine'))
})

test.each(['partition', 'hang-etcd', 'kill-apiserver', 'expired-certificate'])('%s', passes)

test('a drill works although the operator reaches nothing but SSH', async () => {
  const rule = `ip saddr ${bed.address(1)} tcp dport != 22 reject with tcp reset`
  for (const host of bed.hosts)
    await sh(
      host,
      `nft 'table ip bastion { chain in { type filter hook prerouting priority -400; ${rule}; }; }'`,
    )

  await passes('hang-apiserver')
})
