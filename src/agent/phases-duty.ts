import { readSeats } from './claim.ts'
import { areAllUpgraded, clusterPhasesDone, doClusterPhases } from './cluster-phases.ts'
import type { ClusterDuty } from './duty.ts'

/** @param onJoinable called once machines can join; in a cluster that has run before, that is at once. */
export const phasesDuty = (onJoinable: () => void): ClusterDuty => ({
  name: 'cluster-wide phases',
  start({ context, api }) {
    let isDone = false
    return async () => {
      if (isDone) return
      const client = await api()
      isDone = await clusterPhasesDone(client, context).catch(() => false)
      const hasRunBefore = async (): Promise<boolean> =>
        Boolean(await client.tryGet('/api/v1/namespaces/kube-system/configmaps/holdfast').catch(() => false))
      if (isDone || (await hasRunBefore())) onJoinable()
      if (isDone || !(await areAllUpgraded(client, context.cluster))) return
      context.say('setup', 'running the cluster-wide phases')
      try {
        const zones = new Set((await readSeats(context)).map(({ record }) => record.zone))
        await doClusterPhases(context, zones.size, async () => onJoinable())
        isDone = true
      } finally {
        context.say('setup', undefined)
      }
    }
  },
})
