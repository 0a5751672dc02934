import { afterAll, beforeAll, expect, test } from 'vitest'
import { kubernetes } from '../../../src/base/constants.ts'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { call, ensure, nodes, targetOf } from '../../e2e/support/client.ts'
import { inTime, nothingLost } from '../../e2e/support/expectations.ts'
import { askJson, followHoldfast, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { machinesOf } from '../../e2e/support/machines.ts'
import { mustBeWell } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

const name = 'upgrading'
const [older, newer] = kubernetes.supportedVersions
const configMaps = '/api/v1/namespaces/default/configmaps'
const limitMs = 500_000

const statusOf = async (one: string) => (await call(targetOf(name), 'GET', `${configMaps}/${one}`)).status

beforeAll(async () => {
  await mustRun(['assets', 'fetch', '--kubernetes-version', older], 3_600_000)
  await mustRun([
    'up',
    name,
    '--masters',
    '3',
    '--workers',
    '0',
    '--kubernetes-version',
    older,
    '--egress',
    'none',
  ])
}, 3_600_000)
afterAll(async () => {
  await holdfast(['delete', 'cluster', name, '--yes', '--delete-data'])
})

test('an upgrade of three masters is killed after the first, a backup is restored, and the upgrade continues', async () => {
  const upgrade = ['upgrade', 'cluster', name, '--kubernetes-version', newer, '--yes']
  const [backup] = await askJson<Backup[]>(['backup', 'create', name])
  await ensure(targetOf(name), configMaps, { metadata: { name: 'later' } })
  const running = followHoldfast(upgrade)
  await eventually('a new master', 200_000, async () =>
    expect((await machinesOf('master', name)).map(({ userData }) => userData?.kubernetesVersion)).toContain(
      newer,
    ),
  )
  running.child.kill('SIGKILL')
  await running.done
  await mustBeWell(name)

  const out = await mustRun(['etcd', 'restore', backup.id, '--name', name, '--yes'], limitMs)

  expect(await statusOf('later')).toBe(404)
  // Any of the members may have been the source of this backup.
  await mustRun(/To undo it: \S+ (.*)/.exec(out)?.[1]?.split(' ') ?? [], limitMs)
  const writer = await startWriter(targetOf(name))
  await mustRun(upgrade, limitMs)
  const writes = await writer.stop()
  nothingLost(writes, 100)
  inTime(writes.longestGapMs, 1_500)
  expect(await statusOf('later')).toBe(200)
  await eventually('only new nodes', 60_000, async () =>
    expect((await nodes(targetOf(name))).map(({ status }) => status.nodeInfo.kubeletVersion)).toEqual(
      Array(3).fill(`v${newer}`),
    ),
  )
})
