import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import type { OldCommit } from '../../../scripts/old-release.ts'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { sh } from '../../e2e/support/administrator.ts'
import { type Target, targetIn } from '../../e2e/support/client.ts'
import { hostBed, watchForOutage } from '../../e2e/support/host-bed.ts'
import { leaderFirst, untilMasters } from '../../e2e/support/pool.ts'
import { restartHost, type TestHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'
import { expectNoSecret, expectSecret, install, installMs, runOldIn, writeSecret } from './old-cluster.ts'

/** Tests three masters and a spare that an earlier release created and backed up. */
export function testHostsOf(commit: OldCommit) {
  const bed = hostBed('abcd')
  const { run, host } = bed
  let runOld: (words: string[]) => Promise<string>
  let admin: Target
  let oldBackup: string
  let masters: TestHost[]
  let spare: TestHost

  const through = ({ address }: TestHost): Target => ({ ...admin, server: `https://${address}:6443` })
  const agents = () =>
    Promise.all(bed.hosts.map((one) => sh(one, 'grep agentSha256 /etc/holdfast/host.json')))
  const componentPids = () =>
    Promise.all(masters.map((one) => sh(one, "pgrep -x 'etcd|kube-apiserver|kubelet'")))
  const revisionOn = async (one: TestHost) =>
    JSON.parse(await sh(one, 'cat /etc/holdfast/spec.json')).revision

  const untilSpareIsReady = () =>
    eventually(
      `${spare.name} stands by`,
      180_000,
      async () =>
        expect(await run(['validate', 'cluster', 'farm', '--quick'])).toMatch(
          new RegExp(`Self-healing is ready +yes +spare: ${spare.name}`),
        ),
      3_000,
    )

  /** Kills the leader, and starts it again once the spare has taken its place. */
  async function expectHealing(): Promise<void> {
    await untilSpareIsReady()
    const [dead, ...others] = await leaderFirst(masters)
    const writer = await startWriter(through(others[0]), 10_000)

    await killMachine(bed.home, dead.machine)

    masters = [...others, spare]
    spare = dead
    await untilMasters(through(others[0]), masters)
    expect((await writer.stop()).lost).toEqual([])
    await restartHost(bed.home, spare)
    await untilSpareIsReady()
  }

  beforeAll(async () => {
    const release = await install(commit)
    runOld = (words) => runOldIn(release, bed.computer, join(bed.computer, 'config'), words)
    const spec = {
      hosts: bed.hosts.map(({ name, ssh }, at) => ({ name, role: at < 3 ? 'master' : 'spare', ...ssh })),
      addons: { storage: false, metricsServer: false },
      repair: { after: '30s', boot: '30s' },
    }
    const file = await bed.declare(spec)
    await runOld(['create', '-f', file, '--accept-new-host-keys'])
    await runOld(['update', 'cluster', 'farm', '--yes'])
    admin = targetIn(await host('a').host.readFile('/etc/kubernetes/admin.conf'))
    masters = [...'abc'].map(host)
    spare = host('d')
    await writeSecret(through(masters[0]), 'first')
    oldBackup = JSON.parse(await runOld(['backup', 'create', 'farm', '--output=json']))[0].id
    await writeSecret(through(masters[0]), 'second')
  }, installMs)

  test('its own agents heal it, and today’s commands understand them', expectHealing)

  test('`update cluster` gives its hosts today’s agent without an outage, and keeps the failover', async () => {
    const [before, pids] = [await agents(), await componentPids()]
    const expectNoOutage = await watchForOutage(through(masters[0]))

    await run(['update', 'cluster', 'farm', '--yes'])

    await expectNoOutage()
    for (const agent of await agents()) expect(before).not.toContain(agent)
    expect(await componentPids()).toEqual(pids)
    for (const one of bed.hosts) expect(await revisionOn(one)).toBe(1)
    await untilMasters(through(masters[0]), masters, 0)
    expect(JSON.parse(await run(['update', 'cluster', 'farm', '--output=json'])).steps).toEqual([])
    await runOld(['validate', 'cluster', 'farm', '--quick', '--wait=2m'])
  })

  test('today’s agents heal it from the records that the old ones left', expectHealing)

  test('its backup restores', async () => {
    await run(['etcd', 'restore', oldBackup, '--name=farm', '--yes'])

    await expectSecret(through(masters[0]), 'first')
    await expectNoSecret(through(masters[0]), 'second')
  })

  return {
    bed,
    runOld: (words: string[]) => runOld(words),
  }
}
