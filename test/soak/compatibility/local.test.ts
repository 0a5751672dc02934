import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { OldRelease } from '../../../scripts/old-release.ts'
import { ports } from '../../../src/base/constants.ts'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { readHeartbeat } from '../../../src/state/store/heartbeats.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { openStore } from '../../../src/state/store/open.ts'
import { type Target, targetOf } from '../../e2e/support/client.ts'
import { nothingLost } from '../../e2e/support/expectations.ts'
import { askJson, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { cloud, inside, masterOf } from '../../e2e/support/machines.ts'
import { clusterName, home } from '../../e2e/support/place.ts'
import { mustBeWell } from '../../e2e/support/state.ts'
import { defined, eventually, throughout } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'
import { newerRecord } from '../../formats/fixtures.ts'
import {
  agentsOf,
  expectNoSecret,
  expectSecret,
  install,
  installMs,
  killOne,
  runOld,
  upOld,
  writeSecret,
} from './old-cluster.ts'

const mainOf = (backups: Backup[]): string =>
  defined(
    backups.find(({ etcd }) => etcd === 'main'),
    'backup of etcd main',
  ).id
const backUp = async (): Promise<string> => mainOf(await askJson<Backup[]>(['backup', 'create', clusterName]))

describe.each(['dd27bbd', '8892570d', '64de1afc', 'c1305f74', '6c4e9d49'] as const)(
  'a cluster that %s created',
  (commit) => {
    let release: OldRelease
    /** From the kubeconfig that the old release wrote. */
    let target: Target
    let oldBackup: string

    beforeAll(async () => {
      release = await install(commit)
      await upOld(release)
      target = targetOf(clusterName)
      await writeSecret(target, 'first')
      oldBackup = mainOf(
        JSON.parse(await runOld(release, 'etcd', 'backup', 'now', clusterName, '--output', 'json')),
      )
    }, installMs)
    afterAll(() => holdfast(['delete', 'cluster', clusterName, '--yes', '--delete-data']))

    test('is valid, and today’s process takes over the local cloud', async () => {
      const before = await cloud().status()

      await mustBeWell()

      expect((await cloud().status())?.pid).not.toBe(defined(before, 'old process').pid)
    })

    test('replaces a killed master with one of its own kind, and loses no write', async () => {
      const agents = await agentsOf('master')
      const writer = await startWriter(target)

      await killOne('master')

      nothingLost(await writer.stop(), 20)
      expect(await agentsOf('master')).toEqual(agents)
    })

    test('its agents take a backup for today’s command', async () => {
      const id = await backUp()

      const listed = await askJson<(Backup & { damage?: string })[]>(['backup', 'list', clusterName])
      expect(listed.map((backup) => backup.id)).toEqual(expect.arrayContaining([id, oldBackup]))
      expect(listed.filter(({ damage }) => damage)).toEqual([])
    })

    test('gets today’s agent by a rolling update, and loses no write', async () => {
      const old = await agentsOf('master')
      const writer = await startWriter(target)

      await mustRun(['rolling-update', 'cluster', clusterName, '--yes'], 590_000)

      nothingLost(await writer.stop(), 100)
      const agents = await agentsOf('master')
      expect(agents).toHaveLength(1)
      expect(agents).not.toEqual(old)
      expect(await agentsOf('node')).toEqual(agents)
      await expectSecret(target, 'first')
    })

    // By now the agent is today's, whichever release created the cluster.
    test.runIf(commit === '6c4e9d49')(
      'an agent that finds a newer record waits and says why, while its master keeps working',
      async () => {
        const store = await openStore(home().storeUrl)
        const key = keys.seat(clusterName, 'c')
        const { value } = defined(await store.get(key), key)
        const master = await masterOf('a')
        const agentPid = () => inside(master, 'systemctl show --property MainPID --value holdfast-agent')
        await store.put(key, newerRecord)

        await inside(master, 'systemctl restart holdfast-agent')

        const pid = await agentPid()
        await eventually('it says why', 30_000, async () => {
          expect((await readHeartbeat(store, clusterName, master.id))?.waiting.names).toContain(
            'newer Holdfast release',
          )
        })
        await throughout(5_000, async () => {
          expect(await agentPid()).toBe(pid)
          await expectSecret({ ...target, server: `https://${master.address}:${ports.apiserver}` }, 'first')
        })
        expect((await store.get(key))?.value).toBe(newerRecord)
        await store.put(key, value)
        await mustBeWell()
      },
    )

    test('is backed up and restored', async () => {
      await writeSecret(target, 'second')
      const id = await backUp()
      await writeSecret(target, 'third')

      await mustRun(['etcd', 'restore', id, '--name', clusterName, '--yes'], 500_000)

      await expectSecret(target, 'first')
      await expectSecret(target, 'second')
      await expectNoSecret(target, 'third')
    })

    test('can still be looked at and backed up with the old release', async () => {
      await runOld(release, 'validate', 'cluster', clusterName, '--wait', '2m')

      const id = mainOf(
        JSON.parse(await runOld(release, 'etcd', 'backup', 'now', clusterName, '--output', 'json')),
      )

      expect(await runOld(release, 'etcd', 'backups', clusterName)).toContain(id)
    })

    test('comes back from the old release’s backup after it was deleted', async () => {
      await mustRun(['delete', 'cluster', clusterName, '--yes'])

      await mustRun(['restore', '--name', clusterName, '--backup', oldBackup, '--yes'], 500_000)

      const restored = { ...target, server: targetOf(clusterName).server }
      await expectSecret(restored, 'first')
      await expectNoSecret(restored, 'second')
    })
  },
)
