import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { call, get, targetOf } from '../../e2e/support/client.ts'
import { holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { mustKubectl } from '../../e2e/support/kubectl.ts'
import { applicationAddress, applicationAnswers } from '../../e2e/support/lived-in-application.ts'
import { follower, inside, machinesOf } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

const shop = '/api/v1/namespaces/shop'
const backup = (verb: string, ...words: string[]) =>
  mustRun(['backup', verb, '--cluster', clusterName, ...words])

test('a deleted namespace returns with its data, and no write elsewhere is lost', async () => {
  const { stored } = await sharedCluster()
  const target = targetOf(clusterName)
  for (const { spec } of (await get(target, `${shop}/persistentvolumeclaims`)).items)
    await mustKubectl([
      'patch',
      'pv',
      spec.volumeName,
      '--patch={"spec": {"persistentVolumeReclaimPolicy": "Retain"}}',
    ])
  await mustKubectl([
    'create',
    'secret',
    'generic',
    'db',
    '--namespace=shop',
    '--from-literal=password=swordfish',
  ])
  await backup('create')
  const writer = await startWriter(target, 10_000)
  await mustKubectl(['delete', 'namespace', 'shop', '--wait=false'])
  await eventually('it is gone', 120_000, async () =>
    expect((await call(target, 'GET', shop)).status).toBe(404),
  )

  expect(
    await backup('kubectl', 'latest', '--', 'get', 'secret', 'db', '-n', 'shop', '-o', 'yaml'),
  ).toContain(btoa('swordfish'))
  expect(await backup('diff', 'latest', '-n', 'shop')).toMatch(/deleted +statefulset.apps\/shop/)
  console.log(await backup('restore', 'latest', '-n', 'shop', '--yes'))

  await eventually('the application answers with its data', 120_000, async () =>
    applicationAnswers({ ...stored, address: await applicationAddress(target) }),
  )
  expect(await applicationAddress(target)).toBe(stored.address)
  expect(await backup('diff', 'latest', '-n', 'shop')).toContain('Nothing in shop has changed')
  expect(await writer.stop()).toMatchObject({ lost: [], failed: 0 })
})

const leftOn = (master) =>
  inside(master, "ls /var/lib/holdfast/open; systemctl list-units --all --no-legend 'holdfast-open-*'")

test('a master serves a snapshot apart from its network, while the cluster works, and then removes it', async () => {
  const master = await follower()
  const writer = await startWriter(targetOf(clusterName), 10_000)
  const on = ['latest', `--on=${master.id}`]
  await mustKubectl(['delete', 'secret', 'db', '--namespace=shop'])

  await backup('restore', ...on, '-n', 'shop', '--object=secret/db', '--yes')

  expect((await get(targetOf(clusterName), `${shop}/secrets/db`)).data.password).toBe(btoa('swordfish'))
  const pid = () => inside(master, "systemctl show --value -p MainPID 'holdfast-open-*-apiserver.service'")
  const first = (await pid()).trim()
  expect(await backup('kubectl', ...on, '--', 'get', 'secrets', '-n', 'shop')).toMatch(/^db /m)
  expect((await pid()).trim()).toBe(first)
  expect(await inside(master, `nsenter --net --target=${first} ip -brief link`)).toMatch(/^lo .*\n$/)
  expect(await inside(master, 'ls /var/lib/holdfast/open/*')).not.toMatch(/encryption|snapshot.db/)
  expect(await writer.stop()).toMatchObject({ lost: [], failed: 0 })
  await mustRun(['validate', 'cluster', clusterName, '--quick', '--wait=1m'])

  // Its five minutes become two seconds, through a reload such as each installation of a package causes.
  const timer = '/run/systemd/transient/holdfast-open-*.timer'
  await inside(master, `sed -i s/OnActiveSec=5min/OnActiveSec=2s/ ${timer}; systemctl daemon-reload`)
  await eventually('its timer has removed it', 30_000, async () => expect(await leftOn(master)).toBe(''))
  expect(await backup('diff', ...on, '-n', 'shop')).toContain('Nothing in shop has changed')
  await inside(
    master,
    'systemctl stop "holdfast-open-*"; systemd-tmpfiles --remove --boot /etc/tmpfiles.d/holdfast-open-*',
  )
  expect(await inside(master, 'find /var/lib/holdfast/open /etc/tmpfiles.d -path "*open[-/]*"')).toBe('')
})

test('a file that is no snapshot leaves nothing on a master, and a worker is refused', async () => {
  const [master, [worker]] = [await follower(), await machinesOf('node')]
  const folder = mkdtempSync(join(tmpdir(), 'hf-snapshot-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'bad.db'), 'hello\n')
  // As an earlier release leaves it after a reboot.
  await inside(master, 'mkdir -p /var/lib/holdfast/open/0123456789abcdef')
  const diffOn = ({ id }) =>
    holdfast(['backup', 'diff', join(folder, 'bad.db'), '--cluster', clusterName, '-n', 'shop', '--on', id])

  expect(await diffOn(master)).toMatchObject({
    code: 2,
    err: expect.stringContaining('cannot be restored'),
  })
  expect(await leftOn(master)).toBe('')
  expect(await diffOn(worker)).toMatchObject({ code: 2, err: expect.stringContaining(master.id) })
})
