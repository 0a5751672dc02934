import { certificatesOn } from '../../control-plane/certificate-files.ts'
import { clusterNotMade } from '../../state/declared.ts'
import { type CertificateInfo, certificateInfo } from '../../state/pki/certificates.ts'
import type { Cluster } from '../operation.ts'

export interface ListedCertificate extends Pick<CertificateInfo, 'issuer' | 'isCa'> {
  machine: string
  path: string
  name: string
  /** RFC 3339. */
  expires: string
}

/** The certificates on a cluster's machines; the first to expire comes first. */
export async function listCertificates(cluster: Cluster): Promise<ListedCertificate[]> {
  const { cloud } = cluster
  const { machines } = await cloud.observe(cluster.name)
  if (machines.length === 0) throw clusterNotMade(cluster.name)
  const files = (await Promise.all(machines.map(({ id }) => certificatesOn(cloud, id)))).flat()
  return files
    .flatMap(({ machine, path, certificates: [first] }) => {
      if (!first) return []
      const { commonName: name, issuer, isCa, notAfter } = certificateInfo(first)
      return [{ machine, path, name, issuer, isCa, expires: notAfter.toISOString() }]
    })
    .sort((one, other) => one.expires.localeCompare(other.expires))
}
