import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { invokeTask } from '../../../src/agent/tasks/protocol.ts'
import { backupsFolder } from '../../../src/control-plane/kubeadm/host/paths.ts'
import { type Backup, filesOf, writeBackup } from '../../../src/state/backups/backup.ts'
import { sh } from '../../e2e/support/administrator.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { eventually } from '../../e2e/support/wait.ts'

const bed = hostBed('a')
const { run } = bed

test('a master whose disk is full of backups thins them out, says so, and takes the next', async () => {
  const master = bed.host('a')
  const spec = {
    hosts: [{ name: master.name, role: 'master', ...master.ssh }],
    addons: { storage: false, metricsServer: false },
  }
  const file = await bed.declare(spec)
  await run(['create', '-f', file, '--accept-new-host-keys'])
  await run(['update', 'cluster', 'farm', '--yes'])
  // Without data that does not compress, deleting backups would free too little.
  for (let index = 0; index < 10; index++)
    await sh(
      master,
      'head -c 900000 /dev/urandom | kubectl --kubeconfig /etc/kubernetes/admin.conf create configmap "$1" --from-file=data=/dev/stdin',
      `random-${index}`,
    )
  await sh(
    master,
    'systemctl stop holdfast-agent; mkdir -p "$1"; mount -t tmpfs -o size=64m tmpfs "$1"',
    backupsFolder,
  )
  const ids: string[] = []
  for (const year of [2020, 2021, 2022, 2023]) {
    const backup = (await invokeTask(master.host, 'backup', {}, 120_000)) as Backup
    const record = join(backupsFolder, 'farm', backup.uuid, filesOf(backup).record)
    await master.host.run(['tee', record], {
      input: writeBackup({ ...backup, takenAt: `${year}-01-01T00:00:00Z` }),
    })
    ids.push(backup.id)
    // IDs have whole seconds.
    await sleep(1_000)
  }
  const freeBytes = Number(await sh(master, 'df --output=avail -B1 "$1" | tail -n 1', backupsFolder))
  // Backups leave an eighth of a small disk free.
  const reservedBytes = 8 * 2 ** 20
  await master.host.run([
    'fallocate',
    `--length=${freeBytes - reservedBytes - 10e6}`,
    `${backupsFolder}/other`,
  ])

  await sh(master, 'systemctl start holdfast-agent')

  await eventually(
    'it says what it has deleted',
    180_000,
    async () => expect(await run(['events', 'farm'])).toMatch(new RegExp(`BackupsEvicted.*${ids[2]}`)),
    5_000,
  )
  const left = JSON.parse(await run(['backup', 'list', 'farm', '--output=json'])).map(({ id }) => id)
  expect(left).not.toContain(ids[2])
  expect(left[1]).toBe(ids[3])
})
