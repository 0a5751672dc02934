import { renewMark } from '../../base/constants.ts'
import type { Cloud } from '../../clouds/cloud.ts'
import type { Machine } from '../../core/inventory.ts'
import { type CertificateFile, certificatesOn } from '../certificate-files.ts'
import { follow } from './follow.ts'

/** Asks a master's agent for new certificates, and waits for them. */
export async function renewOn(
  cloud: Cloud,
  master: Machine,
  progress: (detail: string) => void,
): Promise<void> {
  const { id } = master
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
