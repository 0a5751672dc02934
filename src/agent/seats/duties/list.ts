import { joinDuties, notApproved, repairDuty } from '../../../state/store/heartbeats.ts'
import { forEach } from '../../controller.ts'
import { declaredNow, keepBackups } from '../../duties/keep-backups.ts'
import { smokeTestRunner, smokeTestTickMs } from '../../duties/periodic-smoke-test.ts'
import { sleepUnlessAborted } from '../../tick.ts'
import { coordinateWorkloads } from '../coordinate-workloads.ts'
import { keepComparing } from '../etcd/data.ts'
import { keepSpace } from '../etcd/space.ts'
import { operationWatch } from '../repair/observe.ts'
import { repairMachines } from '../repair/repair.ts'
import { removeDeadNodes } from './dead-nodes.ts'
import type { ClusterDuty } from './duty.ts'
import { pruneEndpoints } from './endpoints.ts'
import { joinTokens, needingTokens } from './join-tokens.ts'
import { approveKubeletRequests, verifyRequester } from './kubelet-requests.ts'
import { forgetDeadMachines } from './machine-records.ts'
import { keepMasterTaints, removeStaleTaints } from './master-taints.ts'
import { keepSuccessors } from './successors.ts'

/** Applies while the machines stay the same. A worker may be down for days, and each check costs store requests. */
const tokensEveryMs = 10_000
const pausesEveryMs = 10 * 60_000

/** What the coordinating master does besides the cluster-wide phases. The order does not matter. */
export const duties: readonly ClusterDuty[] = [
  {
    name: joinDuties.certificates,
    start:
      ({ context, api }) =>
      async (observe) => {
        const refused = await approveKubeletRequests(
          await api(),
          (await observe()).machines,
          verifyRequester(context),
        )
        return refused.length > 0 ? `${notApproved}${refused.join('; ')}` : undefined
      },
  },
  {
    name: joinDuties.tokens,
    start({ context, api }) {
      const keepTokens = joinTokens(context)
      let last: { machines: string; atMs: number } | undefined
      return async (observe) => {
        const observation = await observe()
        const machines = needingTokens(observation)
        const now = { machines: machines.sort().join(), atMs: performance.now() }
        if (!observation.nodes || (now.machines === last?.machines && now.atMs - last.atMs < tokensEveryMs))
          return
        await keepTokens(await api(), machines)
        last = now
      }
    },
  },
  {
    name: 'dead nodes',
    start({ context, api }) {
      const successors = keepSuccessors(context)
      const remove = removeDeadNodes(context, successors.remember)
      return (observe) =>
        forEach([remove, successors.fill], async (work) => work(await api(), await observe()))
    },
  },
  {
    name: 'endpoints of apiservers',
    everyRounds: 4,
    start:
      ({ api }) =>
      async (observe) =>
        pruneEndpoints(await api(), (await observe()).machines),
  },
  {
    name: 'taints of masters',
    everyRounds: 4,
    start:
      ({ context, api }) =>
      async (observe) => {
        const { nodes, machines } = await observe()
        if (nodes) await keepMasterTaints(context, await api(), nodes, machines)
      },
  },
  {
    name: 'taints of ready nodes',
    start({ api }) {
      const remove = removeStaleTaints()
      return async (observe) => remove(await api(), (await observe()).nodes ?? new Map())
    },
  },
  {
    name: 'records of dead machines',
    start({ context }) {
      const forget = forgetDeadMachines(context)
      return async (observe) => forget((await observe()).machines)
    },
  },
  { name: 'add-ons', serve: ({ context, signal }) => coordinateWorkloads(context, signal) },
  { name: repairDuty, start: repairMachines },
  {
    name: 'pauses',
    async serve({ context, signal }) {
      const operation = operationWatch(context, () => performance.now())
      for (;;) {
        await sleepUnlessAborted(pausesEveryMs, signal)
        if (signal.aborted) return context.gate.notePause(undefined)
        context.gate.notePause(await operation())
      }
    },
  },
  { name: 'backups', serve: ({ context, signal }) => keepBackups(context, signal) },
  { name: 'space of etcd', serve: ({ context, signal }) => keepSpace(context, signal) },
  { name: 'data of etcd', serve: ({ context, signal }) => keepComparing(context, signal) },
  {
    name: 'trial',
    async serve({ context, api, signal }) {
      const keeper = smokeTestRunner({
        api,
        declared: () => declaredNow(context),
      })
      for (;;) {
        await sleepUnlessAborted(smokeTestTickMs, signal)
        if (signal.aborted) return keeper.forget()
        await keeper.tick()
      }
    },
  },
]
