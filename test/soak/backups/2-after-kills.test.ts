import { beforeAll, expect, test } from 'vitest'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { votersOf } from '../../e2e/support/expectations.ts'
import { askJson, mustRun, startHoldfast } from '../../e2e/support/holdfast.ts'
import { machinesOf } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { worksAfterRestore } from '../../e2e/support/restored.ts'
import { sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'

const limitMs = 590_000
const timeout = 1_200_000
let restore: string[]

beforeAll(async () => {
  await sharedCluster()
  const [{ id }] = await askJson<Backup[]>(['backup', 'create', clusterName])
  restore = ['etcd', 'restore', id, '--name', clusterName, '--yes']
})

test('a rolling update was killed just after it had deleted a master', { timeout }, async () => {
  const [first, ...others] = (await machinesOf('master')).map(({ id }) => id)
  const running = startHoldfast(['rolling-update', 'cluster', clusterName, '--force', '--yes'], limitMs)
  await eventually('a master is gone', 240_000, async () =>
    expect((await machinesOf('master')).map(({ id }) => id)).not.toEqual(
      expect.arrayContaining([first, ...others]),
    ),
  )
  running.child.kill('SIGKILL')
  expect((await running.done).code).toBeNull()

  await mustRun(restore, limitMs)

  await votersOf('main')
  await worksAfterRestore()
})

test('a rotation of the CAs was killed while certificates were reissued', { timeout }, async () => {
  const rotate = ['certs', 'rotate-ca', clusterName, '--yes']
  const running = startHoldfast(rotate, limitMs)
  running.onLine((line) => line.includes('Reissue all certificates') && running.child.kill('SIGKILL'))
  expect((await running.done).code, running.said()).toBeNull()

  await mustRun(restore, limitMs)

  await mustRun(['export', 'kubeconfig', clusterName])
  await worksAfterRestore()
})

test('scaling to one master was killed after the first had left', { timeout }, async () => {
  const running = startHoldfast(['scale', 'cluster', clusterName, '--masters', '1', '--yes'], limitMs)
  await eventually(
    'a master is gone',
    240_000,
    async () => expect(await machinesOf('master')).toHaveLength(2),
    100,
  )
  running.child.kill('SIGKILL')
  expect((await running.done).code, running.said()).toBeNull()

  await mustRun(restore, limitMs)

  await mustRun(['update', 'cluster', clusterName, '--yes'], limitMs)
  expect(await machinesOf('master')).toHaveLength(1)
  await worksAfterRestore()
})
