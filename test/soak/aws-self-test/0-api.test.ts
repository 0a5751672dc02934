import { dirname } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import type { Cloud } from '../../../src/clouds/cloud.ts'
import { testSteps } from '../../../src/features/aws-self-test/steps.ts'
import type { KubeApi } from '../../../src/kube/api/api.ts'
import { createWarningEvent } from '../../../src/kube/api/kubernetes-event.ts'
import { createCluster } from '../../../src/operations/cluster/create.ts'
import { ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { defined } from '../../e2e/support/wait.ts'
import { declare, testOperation } from '../../operations/support.ts'
import { startApi } from '../charts/support.ts'

/* How the steps judge what they see in a real apiserver. No controller runs, and the cloud only pretends to have a master. */

vi.mock('../../../src/operations/access/admin-entry.ts', () => ({
  withAdminApi: (_: unknown, action: (api: KubeApi) => unknown) => action(bare.api),
}))
vi.mock('../../../src/operations/cluster/validate.ts', () => ({ validateCluster: async () => [] }))

const setup = testOperation()
const inDefault = '/api/v1/namespaces/default'
const ready = { status: { conditions: [{ type: 'Ready', status: 'True' }] } }
const master = { id: 'i-1', role: 'master', state: 'running' }
let bare: Awaited<ReturnType<typeof startApi>>
let page = ''
let isReplaced = false

const cloud = {
  ...setup.cloud,
  observe: async () => ({ machines: [{ ...master }] }),
  host: async () => ({ run: async () => ({ stdout: page }) }),
  async power() {
    if (isReplaced) master.id = 'i-2'
  },
} as unknown as Cloud

const run = (name: string): Promise<void> =>
  defined(
    testSteps.find((step) => step.name === name),
    name,
  ).run({
    operation: { ...setup.operation, cloud: async () => cloud },
    declaration: declare(),
    waitMs: 0,
    progress() {},
  })

const warn = (kind: string, name: string, message: string) =>
  createWarningEvent(bare.api, {
    about: { kind, namespace: 'default', name, uid: name },
    reason: 'Failed',
    message,
  })

beforeAll(async () => {
  bare = await startApi(
    dirname(setup.operation.home.dir),
    await ensureClusterPki(setup.operation.store, 'try'),
  )
  await createCluster(setup.operation, declare())
  await bare.api.create(`${inDefault}/serviceaccounts`, { metadata: { name: 'default' } })
})
afterAll(async () => {
  await bare?.stop()
  setup.remove()
})

test('a claim passes once its pod is Ready, and fails with the driver’s reason', async () => {
  await warn('PersistentVolumeClaim', 'data', 'not authorized to perform ec2:CreateVolume')

  await expect(run('claim')).rejects.toThrow('ec2:CreateVolume')

  await bare.api.patch(`${inDefault}/pods/writer/status`, ready)
  await run('claim')
})

test('a Service passes only if its load balancer answers with the pod’s page', async () => {
  await expect(run('service')).rejects.toThrow('not Ready')
  await bare.api.patch(`${inDefault}/pods/web/status`, ready)
  await warn('Service', 'web', 'could not find any suitable subnets')
  await expect(run('service')).rejects.toThrow('suitable subnets')
  const ingress = [{ hostname: 'balancer.invalid' }]
  await bare.api.patch(`${inDefault}/services/web/status`, { status: { loadBalancer: { ingress } } })
  page = 'another page'
  await expect(run('service')).rejects.toThrow('balancer.invalid')

  page = 'try\n'
  await run('service')
})

test('the master must be another one, and must have the data', async () => {
  await expect(run('terminate')).rejects.toThrow('i-1')
  isReplaced = true

  await run('terminate')
  await run('heal')

  await bare.api.delete(`${inDefault}/configmaps/before-termination`)
  await expect(run('heal')).rejects.toMatchObject({ code: 'self-test-failed' })
})
