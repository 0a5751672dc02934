import { type Cloud, hasGroups, type OperatorContext } from '../../clouds/cloud.ts'
import { componentNames } from '../../core/quorum/components.ts'
import { readMachineEvents } from '../../state/store/events.ts'
import type { ControlPlaneProvider } from '../control-plane.ts'

/** Control planes whose masters have seats, and whose keys are in the state store. The cloud replaces their machines. */
export function seatsProvider(context: OperatorContext, cloud: Cloud): ControlPlaneProvider {
  if (!hasGroups(cloud)) throw new Error('seats need a cloud with instance groups')
  return {
    check: (declaration) => cloud.check(declaration),
    plan: (...question) => cloud.plan(...question),
    carryOut: (...order) => cloud.carryOut(...order),
    agentSha256: () => cloud.agentSha256(),
    backups: (cluster) => cloud.backups(cluster),
    // Without this state store, no other operator has the keys.
    withOperatorLock: (_, action) => action(),
    masterComponents: componentNames,
    agentHost: (machineId) => cloud.host(machineId),
    // Agents follow the marks by themselves.
    followMarks: async () => {},
    events: (cluster) => readMachineEvents(context.store, cluster),
    async open(declaration) {
      const { seatControlPlane } = await import('./control-plane.ts')
      return seatControlPlane({ ...context, cloud, declaration, cluster: declaration.cluster.metadata.name })
    },
  }
}
