import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import * as oldKeys from '../../src/control-plane/old-keys.ts'
import * as exemption from '../../src/kube/api/exempt-joining.ts'
import * as restored from '../../src/operations/baseline/restored.ts'
import * as recycleBin from '../../src/operations/cluster/recycle-bin.ts'
import { recoverCluster } from '../../src/operations/recovery/recover.ts'
import { rollBack } from '../../src/operations/recovery/roll-back.ts'
import { keys } from '../../src/state/store/keys.ts'
import {
  backUp,
  runCommand,
  type SimulatedCluster,
  simulatedCluster,
} from '../state/backups/simulated-cluster.ts'
import { served } from '../state/backups/simulated-etcd.ts'

let cluster: SimulatedCluster

beforeEach(async () => {
  cluster = await simulatedCluster('1.36.3')
})
afterEach(() => {
  vi.restoreAllMocks()
  cluster.bed.remove()
})

const restore = (id: string) => runCommand(cluster, (operation) => rollBack(operation, 'try', id))
const recover = (from?: string) =>
  runCommand(cluster, (operation) => recoverCluster(operation, 'try', { from, show: () => {} }))

test.each([
  ['endExemption', exemption],
  ['replaceOldTokens', oldKeys],
  ['keepBinContents', recycleBin],
])('a restore fails if %s does, still takes its backup, and `recover` finishes it', async (name, module) => {
  const { id } = await backUp(cluster)
  const step = vi.spyOn(module, name).mockRejectedValue(new Error('a webhook denies it'))

  await expect(restore(id)).rejects.toMatchObject({
    code: 'cluster-incomplete',
    message: expect.stringContaining('a webhook denies it'),
    remedy: expect.stringContaining('holdfast recover try --yes'),
  })
  expect(cluster.backups.at(-1).backup.generation).toBe(2)

  step.mockReset()
  await recover()
  expect(step).toHaveBeenCalled()
  expect(await cluster.store.get(keys.rebuilt('try'))).toBeUndefined()
})

test('applications are compared when nothing is left to finish', async () => {
  const { id } = await backUp(cluster)
  const finish = vi.fn().mockRejectedValue(new Error('an application fails'))
  vi.spyOn(restored, 'recordRestored').mockResolvedValue({ prepare: async () => {}, finish })

  await expect(restore(id)).rejects.toThrow('an application fails')

  expect(finish).toHaveBeenCalledWith('restore', expect.stringContaining(cluster.backups[1].backup.id))
  expect(cluster.backups.at(-1).backup.generation).toBe(2)
  await expect(recover()).rejects.toMatchObject({ code: 'quorum-exists' })
})

test('data that was set aside is refused if its Secrets need a key that is gone', async () => {
  const { id } = await backUp(cluster)
  served(cluster.volumes).objects.raw = { 'secrets/shop/db': 'k8s:enc:secretbox:v1:retired:data' }
  await restore(id)
  for (const volume of cluster.volumes.values()) Object.assign(volume, { runs: false, current: undefined })

  await expect(recover(cluster.inventory.machines[0].id)).rejects.toMatchObject({
    code: 'backup-incompatible',
    message: expect.stringContaining('"retired"'),
  })

  expect([...cluster.volumes.values()].filter(({ current, draft }) => current || draft)).toEqual([])
})
