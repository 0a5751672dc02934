import type { Cloud, Machine } from '../clouds/cloud.ts'
import { renewMark } from '../common/constants.ts'
import { asStep } from '../common/events.ts'
import { type CertificateFile, certificatesOn } from './certificates.ts'
import { clusterNotMade } from './credentials.ts'
import { follow } from './follow.ts'
import { withOperationLock } from './lock.ts'
import { refuseLegacyAgents } from './machine-task.ts'
import { type Operation, openDeclared, throwIfStopped } from './operation.ts'

/** Gives the masters new certificates now, one master after the other. Kubelets renew their own. */
export const renewCertificates = (operation: Operation, cluster: string): Promise<void> =>
  withOperationLock(operation, cluster, async () => {
    const { cloud } = await openDeclared(operation, cluster)
    const masters = (await cloud.observe(cluster)).machines.filter(({ role }) => role === 'master')
    if (masters.length === 0) throw clusterNotMade(cluster)
    refuseLegacyAgents(masters, 'renew certificates on request')
    for (const master of masters) {
      throwIfStopped(operation, cluster)
      const title = `Certificates of ${master.id}`
      await asStep(operation.report, master.id, title, (progress) =>
        renewOn(operation, cloud, cluster, master, progress),
      )
    }
  })

async function renewOn(
  { report }: Operation,
  cloud: Cloud,
  cluster: string,
  master: Machine,
  progress: (detail: string) => void,
): Promise<void> {
  const { id } = master
  if (cloud.administrator) {
    const words = { where: `certificates of ${id}`, reason: 'valid for another year' }
    // It changes no member of etcd.
    const step = { action: 'renew-certificates', nodes: [id], votersAfter: 0, ...words } as const
    return cloud.carryOut(cluster, step, report)
  }
  const before = new Map(
    (await certificatesOn(cloud, id)).filter(isOwn).map((file) => [file.path, first(file)]),
  )
  await (await cloud.host(id)).run(['touch', renewMark])
  const missing = async (): Promise<string | undefined> => {
    const files = await certificatesOn(cloud, id)
    const old = [...before].find(([path, pem]) => {
      const file = files.find((one) => one.path === path)
      return !file || first(file) === pem
    })
    return old && `${old[0]} is not renewed yet`
  }
  await follow(cloud, master, missing, progress)
}

const first = ({ certificates }: CertificateFile): string | undefined => certificates[0]

/** Authorities are replaced by another command, and kubelet's certificates by kubelet. */
const isOwn = ({ path }: CertificateFile): boolean =>
  path.startsWith('/etc/kubernetes/') && !/(ca|bridges)\.crt$|kubelet\.conf$/.test(path)
