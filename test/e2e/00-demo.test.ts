import { globSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { targetOf } from './support/client.ts'
import { nothingLost } from './support/expectations.ts'
import { holdfast, mustRun, startHoldfast } from './support/holdfast.ts'
import { expectMasterVerdict } from './support/inspector.ts'
import { inside, inventory, machinesOf } from './support/machines.ts'
import { homeFolder } from './support/place.ts'
import { mustBeWell } from './support/state.ts'
import { startWriter } from './support/writer.ts'

afterAll(async () => {
  await holdfast(['delete', 'cluster', 'demo', '--yes'])
  expect(globSync(join(homeFolder, 'open/*/served.json')), 'the restored backup is closed').toEqual([])
})

const volumesOfDemo = async () => (await inventory('demo')).volumes.map(({ id }) => id).sort()

async function entriesAt(url: string | undefined): Promise<number> {
  const answer = await fetch(url ?? '', { signal: AbortSignal.timeout(5_000) })
  return Number(/ has (\d+) entries/.exec(await answer.text())?.[1])
}

test('the README’s first command creates a cluster, runs an application, kills two masters and restores the application without losing a write', async () => {
  const demo = startHoldfast(['demo'], 540_000)
  const firstDrill = new Promise<void>((resolve) =>
    demo.onLine((line) => {
      if (line.includes('Warm up with')) resolve()
    }),
  )
  const early = await Promise.race([firstDrill, demo.done])
  expect(early?.err).toBeUndefined()
  const volumes = await volumesOfDemo()
  const writer = await startWriter(targetOf('demo'))

  const ran = await demo.done

  nothingLost(await writer.stop(), 100)
  // The new masters continue with the same volumes and members.
  expect(await volumesOfDemo()).toEqual(volumes)
  for (const master of await machinesOf('master', 'demo'))
    expect(await inside(master, 'journalctl --no-pager -q -u holdfast-agent')).not.toContain('add-learner')
  expect(`${ran.code}\n${ran.err}${ran.out}`).toMatch(/^0\n/)
  // A busy host may miss a limit of time.
  expect(
    ran.out.match(
      /^Killed \S+ in zone [abc] \((?:a follower|the etcd main leader)\)\n {2}(Passed: |Healed )/gm,
    ),
  ).toHaveLength(2)
  expect(ran.err).not.toContain('quorum lost')
  // Two rows for clients of the API, then two for those of the application.
  const rows = (ran.out.match(/^(a follower|the leader) .*/gm) ?? []).map((row) =>
    row.split(/ {2,}/).slice(1),
  )
  expect(rows).toHaveLength(4)
  for (const [failed, gap, lost] of rows) {
    expect(failed).toMatch(/^\d+ of [1-9]\d+$/)
    // The bench judges these times, because they depend on how busy the host is.
    expect(gap).toMatch(/^\d+\.\d+ s$/)
    expect(lost).toMatch(/^0 of [1-9]\d+$/)
  }
  for (const [, , , strength] of rows.slice(0, 2)) expect(strength).toMatch(/^\d+\.\d+ s$/)
  // Without a terminal, progress is printed as plain lines.
  expect(ran.err).toMatch(/etcd main \d of 3 voters.*can lose/)

  const masters = (await machinesOf('master', 'demo')).map(({ id }) => id)
  expect(masters).toHaveLength(3)
  const killed = [...ran.out.matchAll(/Killed (\S+) in zone/g)].map(([, id]) => id)
  expect(masters.filter((id) => killed.includes(id))).toEqual([])

  // The suggested commands work as printed.
  const next = ran.out.split('Try next:\n')[1]?.trim().split('\n') ?? []
  expect(next).toHaveLength(4)
  const nodes = await mustRun((next[0] ?? '').trim().split(' ').slice(1))
  expect(nodes.match(/ Ready /g)).toHaveLength(4)
  // The guestbook really has what the demo says it acknowledged.
  const acknowledged = rows.slice(2).reduce((sum, [, , lost]) => sum + Number(lost?.split(' of ')[1]), 0)
  const entries = await entriesAt(next[1]?.split(' ').at(-1))
  expect(entries).toBeGreaterThanOrEqual(acknowledged)
  expect(ran.out).toContain(`${entries} of ${entries} entries`)
  // The PVC is not the original one.
  const claim = await mustRun('--cluster demo kubectl get pvc -n holdfast-guestbook -o yaml'.split(' '))
  expect(claim).toContain('holdfast.dev/restored-from')
  await mustBeWell('demo')
})

test('with a read-only kubeconfig, inspect finds that any master can fail', () =>
  expectMasterVerdict(targetOf('demo'), 'yes'))
