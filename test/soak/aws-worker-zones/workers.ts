import { setTimeout as sleep } from 'node:timers/promises'
import { expect } from 'vitest'
import { kubernetesClusterTag, ownerOf, tags } from '../../../src/clouds/aws/spec/tags.ts'
import { terminatedBy } from '../../../src/core/plan/revert.ts'
import type { Replacements } from '../../../src/core/plan/rolling-update.ts'
import { actOn } from '../../../src/operations/cluster/act.ts'
import { createCluster } from '../../../src/operations/cluster/create.ts'
import { planCluster } from '../../../src/operations/cluster/plan.ts'
import { writeDeclared } from '../../../src/operations/cluster/replace.ts'
import { runSteps } from '../../../src/operations/run-steps.ts'
import type { Declaration, InstanceGroupSpec } from '../../../src/spec/types.ts'
import { readDeclared } from '../../../src/state/declared.ts'
import type { Account } from '../../aws-emulator/account.ts'
import { taggedAs } from '../../aws-emulator/admin.ts'
import { lagMs } from '../../aws-emulator/lists.ts'
import type { Operator } from '../../clouds/aws/operator.ts'
import { declared, withWorkers } from '../../clouds/aws/template.ts'

const cluster = 'try.example.com'
export const allWorkers: Replacements = { force: true, groups: ['nodes'] }

/** Deploys a cluster in three zones, whose workers each have a volume. No machine runs, so nothing is drained. */
export async function deployWorkers(account: Account, { operation }: Operator, nodeCount: number) {
  const list = async () =>
    (await account.moto.facts()).instances.filter((one) => one.tags[tags.group] === 'nodes')

  async function plan(replace?: Replacements) {
    await sleep(lagMs)
    return planCluster(operation, cluster, { replace, stepsOnly: true })
  }

  /** Expects that exactly the workers that the plan names are terminated. */
  async function apply(replace?: Replacements) {
    const [planned, before] = [await plan(replace), await list()]
    const at = { operation, cluster: planned.declared, drain: { cloudOnly: true } }
    await runSteps(operation, planned.steps, (step) => actOn(at, step), {})
    const after = (await list()).map(({ id }) => id)
    expect(await account.moto.ask('scaling', {}), 'terminated by AWS').toEqual([])
    expect(before.flatMap(({ id }) => (after.includes(id) ? [] : id)).sort()).toEqual(
      terminatedBy(planned.steps, { machines: [] }).sort(),
    )
    return planned
  }

  async function change(edit: (declaration: Declaration) => Declaration): Promise<void> {
    const stored = await readDeclared(operation.store, cluster)
    await writeDeclared(operation, stored, edit(stored.declaration))
  }

  await createCluster(operation, declared({ masterZones: 'us-east-1a', nodeCount }))
  await apply()
  const owner = ownerOf((await readDeclared(operation.store, cluster)).declaration.cluster)
  for (const { zone } of await list())
    await account.call('ec2', 'CreateVolume', {
      AvailabilityZone: zone,
      Size: '1',
      ...taggedAs('volume', {
        [kubernetesClusterTag(owner)]: 'owned',
        'kubernetes.io/created-for/pvc/namespace': 'shop',
        'kubernetes.io/created-for/pvc/name': `data-${zone}`,
      }),
    })
  return {
    list,
    plan,
    apply,
    change,
    zones: async () => (await list()).map(({ zone }) => zone).sort(),
    edit: (spec: Partial<InstanceGroupSpec['spec']>) => change((one) => withWorkers(one, spec)),
  }
}
