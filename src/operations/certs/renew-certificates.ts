import { asStep } from '../../base/events.ts'
import { refuseLegacyAgents } from '../../control-plane/seats/machine-task.ts'
import { clusterNotMade } from '../../state/pki/credentials.ts'
import { withOperationLock } from '../lock.ts'
import { controlPlaneOf } from '../open-cluster.ts'
import { type Operation, openDeclared, throwIfStopped } from '../operation.ts'

/** Gives the masters new certificates now, one master after the other. Kubelets renew their own. */
export const renewCertificates = (operation: Operation, cluster: string): Promise<void> =>
  withOperationLock(operation, cluster, async () => {
    const { cloud } = await openDeclared(operation, cluster)
    const masters = (await cloud.observe(cluster)).machines.filter(({ role }) => role === 'master')
    if (masters.length === 0) throw clusterNotMade(cluster)
    refuseLegacyAgents(masters, 'renew certificates on request')
    const controlPlane = await controlPlaneOf(operation, cluster)
    for (const master of masters) {
      throwIfStopped(operation, cluster)
      const title = `Certificates of ${master.id}`
      await asStep(operation.report, master.id, title, (progress) =>
        controlPlane.renewCertificates(master, progress),
      )
    }
  })
