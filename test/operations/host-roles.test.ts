import { afterEach, beforeEach, expect, test } from 'vitest'
import type { PlanRequest } from '../../src/control-plane/control-plane.ts'
import { planKubeadm } from '../../src/control-plane/kubeadm/plan/plan.ts'
import { conversionFormat } from '../../src/control-plane/kubeadm/steps/undo.ts'
import { type ConvertStep, nodesIn } from '../../src/core/plan/convert.ts'
import { planCluster } from '../../src/operations/cluster/plan.ts'
import { convertCluster, undoConversion } from '../../src/operations/hosts/convert.ts'
import type { Operation } from '../../src/operations/operation.ts'
import { withChosenRoles } from '../../src/spec/change.ts'
import type { Declaration } from '../../src/spec/types.ts'
import { writeCluster } from '../../src/spec/write.ts'
import { keys } from '../../src/state/store/keys.ts'
import { master, seenWith } from '../control-plane/kubeadm/seen.ts'
import { declarationWith } from '../core/healing/declared.ts'
import { type TestOperation, testOperation } from './support.ts'

let setup: TestOperation
let operation: Operation
/** The steps of every plan so far. */
let plans: ConvertStep[][]

/** The spec has the masters a, b and c, but the spare d has replaced c. Both CoreDNS pods are on a. */
beforeEach(async () => {
  setup = testOperation()
  plans = []
  const { store } = setup.operation
  const { cluster } = declarationWith('abc+d', { kubernetesVersion: '1.37.3' })
  cluster.spec.hosts = cluster.spec.hosts?.slice(0, 4)
  await store.put(keys.clusterSpec('shop'), writeCluster(cluster))
  const status = { conditions: [{ type: 'Ready', status: 'True' }] }
  const pod = { spec: { nodeName: 'a' }, status }
  const lists = { pods: [pod, pod], nodes: [{ metadata: { name: 'b' }, status }] }
  const api = {
    each: async (path, visit) => (lists[path.split('?')[0].split('/').at(-1)] ?? []).map(visit),
    tryGet: async () => undefined,
  }
  const access = () => ({
    observe: async () => seenWith({ nodes: { b: master, d: master } }),
    readApi: (read) => read(api),
    hostOf: () => ({ run: async () => ({ stdout: '' }) }),
  })
  const planner = { store, access, agents: { sha256: async () => 'sha' } } as never
  const provider = {
    access,
    withOperatorLock: (_, action) => action(),
    async plan(declaration: Declaration, request: PlanRequest) {
      plans.push((await planKubeadm(planner, declaration, { ...request, stepsOnly: true })).steps)
      return { inventory: setup.cloud.inventory, steps: [], problems: [], isCreated: true }
    },
    open: () => Promise.reject(new Error('planned')),
  }
  const open = async () => provider as never
  operation = { ...setup.operation, controlPlaneProvider: open, hostsProvider: open }
})
afterEach(() => setup.remove())

const effects = () =>
  plans.map((steps) => ({
    retired: nodesIn(steps, 'retire-master'),
    spreadsDns: nodesIn(steps, 'spread-dns').length > 0,
  }))
const keepsFailover = { retired: [], spreadsDns: false }
const revertsFailover = { retired: ['d'], spreadsDns: true }

const chooseMasters = (apply: boolean) =>
  convertCluster(operation, 'shop', (present) => withChosenRoles(present, { masters: [...'abc'] }), {
    apply,
    choosesRoles: true,
  })

test('chosen masters override a failover, but not in a later plan of the same operation', async () => {
  await chooseMasters(false)
  await planCluster(operation, 'shop')

  expect(effects()).toEqual([revertsFailover, keepsFailover])
})

test('chosen masters hold for the plan that is checked and the plan that is applied', async () => {
  await expect(chooseMasters(true)).rejects.toThrow('planned')

  expect(effects()).toEqual([revertsFailover, revertsFailover])
})

test('a conversion that chooses no roles keeps a failover', async () => {
  await convertCluster(operation, 'shop', (same) => same, { apply: false, choosesRoles: false })

  expect(effects()).toEqual([keepsFailover])
})

test('a conversion changes nothing if it cannot observe what an undo must restore', async () => {
  const provider = await operation.hostsProvider()
  const { plan } = provider
  const busy = () => ({ observe: () => Promise.reject(new Error('busy')) })
  Object.assign(provider, {
    stepContext: busy,
    plan: async (...request) => ({ ...(await plan(...request)), steps: plans.at(-1) }),
  })
  const spec = await operation.store.get(keys.clusterSpec('shop'))

  await expect(chooseMasters(true)).rejects.toThrow('busy')

  expect(await operation.store.get(keys.conversion('shop'))).toBeUndefined()
  expect(await operation.store.get(keys.clusterSpec('shop'))).toEqual(spec)
})

test('an undo restores the recorded masters after a failover', async () => {
  const record = { masters: [...'abc'], spares: ['d'], isFinished: true }
  await operation.store.put(keys.conversion('shop'), conversionFormat.write(record))

  await undoConversion(operation, 'shop', { apply: false })

  expect(effects()).toEqual([revertsFailover])
})

test('the roles of a plan do not decide whether it spreads CoreDNS', async () => {
  await planCluster(operation, 'shop', { roles: 'declared' })
  await planCluster(operation, 'shop', { spreadsDns: true })

  expect(effects()).toEqual([
    { retired: ['d'], spreadsDns: false },
    { retired: [], spreadsDns: true },
  ])
})
