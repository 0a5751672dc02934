import { removeDeadNodes } from './dead-nodes.ts'
import type { ClusterDuty } from './duty.ts'
import { pruneEndpoints } from './endpoints.ts'
import { keepComparing } from './etcd-data.ts'
import { keepSpace } from './etcd-space.ts'
import { joiningMachines, joinTokens } from './join-tokens.ts'
import { keepBackups } from './keep-backups.ts'
import { approveKubeletRequests } from './kubelet-requests.ts'
import { forgetDeadMachines } from './machine-records.ts'
import { keepMasterTaints } from './master-taints.ts'
import { coordinateWorkloads } from './workloads/coordinate.ts'

/** What the coordinating master does besides the cluster-wide phases. The order does not matter. */
export const duties: readonly ClusterDuty[] = [
  {
    name: 'certificates of kubelets',
    start:
      ({ api }) =>
      async (look) => {
        const refused = await approveKubeletRequests(await api(), (await look()).machines)
        return refused.length > 0 ? `not approved: ${refused.join('; ')}` : undefined
      },
  },
  {
    name: 'join tokens',
    start({ context, api }) {
      const keepTokens = joinTokens(context)
      return async (look) => {
        const seen = await look()
        if (seen.nodes) await keepTokens(await api(), joiningMachines(seen))
      }
    },
  },
  {
    name: 'dead nodes',
    start({ context, api }) {
      const remove = removeDeadNodes(context)
      return async (look) => remove(await api(), await look())
    },
  },
  {
    name: 'endpoints of apiservers',
    everyRounds: 4,
    start:
      ({ api }) =>
      async (look) =>
        pruneEndpoints(await api(), (await look()).machines),
  },
  {
    name: 'taints of masters',
    everyRounds: 4,
    start:
      ({ context, api }) =>
      async (look) => {
        const { nodes, machines } = await look()
        if (nodes) await keepMasterTaints(context, await api(), nodes, machines)
      },
  },
  {
    name: 'records of dead machines',
    start({ context }) {
      const forget = forgetDeadMachines(context)
      return async (look) => forget((await look()).machines)
    },
  },
  { name: 'add-ons', serve: ({ context, signal }) => coordinateWorkloads(context, signal) },
  { name: 'backups', serve: ({ context, signal }) => keepBackups(context, signal) },
  { name: 'space of etcd', serve: ({ context, signal }) => keepSpace(context, signal) },
  { name: 'data of etcd', serve: ({ context, signal }) => keepComparing(context, signal) },
]
