import { expect, test } from 'vitest'
import { call, get, targetOf } from '../../e2e/support/client.ts'
import { mustRun } from '../../e2e/support/holdfast.ts'
import { mustKubectl } from '../../e2e/support/kubectl.ts'
import { applicationAddress, applicationAnswers } from '../../e2e/support/lived-in-application.ts'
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
