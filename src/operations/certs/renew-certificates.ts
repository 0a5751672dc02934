import { asStep } from '../../base/events.ts'
import { refuseLegacyAgents } from '../../control-plane/seats/machine-task.ts'
import { clusterNotMade } from '../../state/declared.ts'
import { withOperationLock } from '../lock.ts'
import type { Cluster } from '../operation.ts'
import { type Operation, throwIfStopped } from '../operation.ts'

/** Gives the masters new certificates now, one master after the other. Kubelets renew their own. */
export const renewCertificates = (operation: Operation, cluster: Cluster): Promise<void> =>
  withOperationLock(operation, cluster, async () => {
    const { cloud } = cluster
    const masters = (await cloud.observe(cluster)).machines.filter(({ role }) => role === 'master')
    if (masters.length === 0) throw clusterNotMade(cluster)
    refuseLegacyAgents(masters, 'renew certificates on request')
    const controlPlane = await cluster.controlPlane()
    for (const master of masters) {
      throwIfStopped(operation, cluster)
      const title = `Certificates of ${master.id}`
      await asStep(operation.report, master.id, title, (progress) =>
        controlPlane.renewCertificates(master, progress),
      )
    }
  })
