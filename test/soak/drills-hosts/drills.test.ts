import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { lenient, traces } from '../../e2e/support/drills.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'

const bed = hostBed('abc')

test('three masters share an address, and a drill is not run without consent', async () => {
  const hosts = bed.hosts.map(({ name, ssh }) => ({ name, role: 'master', ...ssh }))
  const addons = { storage: false, loadBalancer: false, metricsServer: false }
  const spec = { cloud: 'hosts', hosts, addons, balancer: { kind: 'vip', address: bed.address(100) } }
  const file = join(bed.computer, 'farm.yaml')
  await writeFile(
    file,
    JSON.stringify({ apiVersion: 'holdfast.dev/v1', kind: 'Cluster', metadata: { name: 'farm' }, spec }),
  )
  await bed.run(['create', '-f', file, '--accept-new-host-keys'])
  await bed.run(['update', 'cluster', 'farm', '--yes'])
  await bed.run(['validate', 'cluster', 'farm', '--wait', '2m'])

  const offers = JSON.parse(await bed.run(['drill', 'list', '-o', 'json']))
  const unasked = await bed.start(['drill', 'run', 'partition', '-o', 'json'])
  const sharedDisk = await bed.start(['drill', 'run', 'full-disk', '--yes', '-o', 'json'])

  const refused = offers.filter(({ refusal }) => refusal).map(({ name }) => name)
  expect(refused).toEqual(['lose-volumes', 'kill-worker', 'lose-zone', 'store-down'])
  expect(unasked.out).toContain('drill-not-confirmed')
  expect(sharedDisk.out).toContain('etcd shares its disk')
})

async function passes(name: string) {
  const { out, said } = await bed.start(['drill', 'run', name, '--yes', '-o', 'json', ...lenient])

  expect(out, said).toContain('"reports"')
  const [{ judgement, consistency, verdict, faults }] = JSON.parse(out).reports
  console.log(
    `${name}: ${verdict.failed} of ${verdict.sent} failed, gap ${Math.round(verdict.longestGapMs)} ms`,
  )
  expect(judgement, said).toEqual({ passed: true, reasons: [] })
  expect(consistency.linearizable).toBe('yes')
  expect(faults[0].detectedMs, 'the drill has seen its fault').toBeGreaterThan(0)
  for (const host of bed.hosts) expect((await sh(host, traces)).trim()).toBe('')
}

test.each(['partition', 'hang-machine', 'hang-etcd', 'kill-apiserver', 'expired-certificate'])('%s', passes)

test('a drill works although the operator reaches nothing but SSH', async () => {
  const rule = `ip saddr ${bed.address(1)} tcp dport != 22 reject with tcp reset`
  for (const host of bed.hosts)
    await sh(
      host,
      `nft 'table ip bastion { chain in { type filter hook prerouting priority -400; ${rule}; }; }'`,
    )

  await passes('hang-apiserver')
})
