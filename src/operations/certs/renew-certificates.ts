import { asStep } from '../../base/events.ts'
import { refuseLegacyAgents } from '../../control-plane/seats/machine-task.ts'
import { clusterNotMade } from '../../state/declared.ts'
import { withLockedCluster } from '../lock.ts'
import { type Operation, throwIfStopped } from '../operation.ts'

/** Gives the masters new certificates now, one master after the other. Kubelets renew their own. */
export const renewCertificates = (operation: Operation, name: string): Promise<void> =>
  withLockedCluster(operation, name, async (cluster) => {
    const { cloud } = cluster
    const masters = (await cloud.observe(cluster.name)).machines.filter(({ role }) => role === 'master')
    if (masters.length === 0) throw clusterNotMade(cluster.name)
    refuseLegacyAgents(masters, 'renew certificates on request')
    const controlPlane = await cluster.controlPlane()
    for (const master of masters) {
      throwIfStopped(operation, cluster.name)
      const title = `Certificates of ${master.id}`
      await asStep(operation.report, master.id, title, (progress) =>
        controlPlane.renewCertificates(master, progress),
      )
    }
  })
