import { existsSync, readFileSync } from 'node:fs'
import { copyFile, rename, rm } from 'node:fs/promises'
import { writeDurably } from '../../../../agent/files.ts'
import { makeFolder } from '../../../../base/system/files.ts'
import { nodeConfiguration } from '../../../../kube/kubeadm/cluster-configuration.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { apiPortIn, flagIn, type Manifests, versionIn } from '../../../../kube/kubeadm/static-pod.ts'
import { compareVersions } from '../../../../spec/kubernetes-version.ts'
import { withAuthorities } from '../../../../state/pki/kubeconfig.ts'
import { certificateIn, type MasterCertificate, masterCertificates } from '../../host/certificates.ts'
import { kubeadmFile, originalFolder, rotationFile } from '../../host/paths.ts'
import { masterFiles, nodesAuthority } from '../../manifests/needed-files.ts'
import { replaceText, textOf } from '../files.ts'
import { type KubeadmInput, kubeadm } from '../master/kubeadm.ts'
import { restartCertificateUsers } from '../master/other-pods.ts'
import { keptManifests, restartApiserver, signal } from '../master/static-pods.ts'
import { keepCrossSigned } from './key-history.ts'

const pki = inKubernetes('pki')
const draft = `${pki}/.holdfast`
const served = ['apiserver.key', 'apiserver.crt']
const hourMs = 3_600_000
const yearMs = 365 * 24 * hourMs

/** kubeadm writes only the first CA into kubeconfigs, but during a rotation other apiservers may use the second. */
export async function trustInKubeconfigs(): Promise<void> {
  const trustedPem = readFileSync(nodesAuthority, 'utf8')
  for (const path of masterFiles.filter((file) => file.endsWith('.conf') && existsSync(file)))
    await replaceText(path, withAuthorities(readFileSync(path, 'utf8'), trustedPem))
}

/** Replaces the serving certificate, which the apiserver reloads without a restart. */
async function replaceServed(make: () => Promise<unknown>): Promise<void> {
  await rm(draft, { recursive: true, force: true })
  makeFolder(draft)
  await make()
  await keepCrossSigned(draft)
  for (const file of served) await rename(`${draft}/${file}`, `${pki}/${file}`)
  await rm(draft, { recursive: true })
}

/** Issues an apiserver certificate with the SANs in this configuration. */
export async function certify({ configuration, identity }: KubeadmInput): Promise<void> {
  if (!existsSync(originalFolder)) {
    makeFolder(`${originalFolder}.new/pki`)
    for (const file of served) await copyFile(`${pki}/${file}`, `${originalFolder}.new/pki/${file}`)
    await rename(`${originalFolder}.new`, originalFolder)
  }
  await writeDurably(kubeadmFile, nodeConfiguration(configuration, identity))
  await replaceServed(async () => {
    for (const file of ['ca.crt', 'ca.key']) await copyFile(`${pki}/${file}`, `${draft}/${file}`)
    await kubeadm(['init', 'phase', 'certs', 'apiserver'], {
      configuration: { ...configuration, certificatesDir: draft },
      identity,
    })
  })
}

/** Undoes `certify`, unless the old certificate is about to expire, or the CA has been replaced. */
export async function restoreCertificate(): Promise<void> {
  const [old, ca] = [
    certificateIn(textOf(`${originalFolder}/pki/apiserver.crt`)),
    certificateIn(textOf(`${pki}/ca.crt`)),
  ]
  if (old && ca && old.verify(ca.publicKey) && Date.parse(old.validTo) > Date.now() + 24 * hourMs)
    await replaceServed(async () => {
      for (const file of served) await copyFile(`${originalFolder}/pki/${file}`, `${draft}/${file}`)
    })
  for (const path of [kubeadmFile, originalFolder]) await rm(path, { recursive: true, force: true })
}

export const allCertificates = (): MasterCertificate[] =>
  masterCertificates((file) => textOf(inKubernetes(file)))

/** Certificates from another CA are left to their administrator. */
export const ownCertificates = (): MasterCertificate[] => allCertificates().filter(({ isOwn }) => isOwn)

export const lifetimeMs = ({ certificate, expiresMs }: MasterCertificate): number =>
  expiresMs - Date.parse(certificate.validFrom)

function ownControlPlane(): { pods: Manifests; version: string } {
  const pods = keptManifests()
  const version = versionIn(pods)
  if (!version) throw new Error('this host has no kube-apiserver manifest')
  return { pods, version }
}

/** Reissues each certificate with a new key and its original lifetime, but at least a year. Restarts nothing. */
export async function reissueCertificates(certificates: readonly MasterCertificate[]): Promise<void> {
  const { pods, version } = ownControlPlane()
  const identity = {
    name: 'master',
    address: flagIn(pods, 'kube-apiserver', 'advertise-address') ?? '',
    port: apiPortIn(pods),
  }
  for (const one of certificates) {
    // kubeadm's default configuration covers the etcd certificates. SANs come from the old certificate.
    const configuration = {
      apiVersion: 'kubeadm.k8s.io/v1beta4',
      kind: 'ClusterConfiguration',
      kubernetesVersion: `v${version}`,
      certificateValidityPeriod: `${Math.floor(Math.max(yearMs, lifetimeMs(one)) / hourMs)}h`,
    } as const
    await kubeadm(['certs', 'renew', one.name], { configuration, identity })
    await keepCrossSigned()
    if (existsSync(rotationFile('ca'))) await trustInKubeconfigs()
  }
}

/** Does not use the API, so it works even after the certificates have expired. */
export async function renewCertificates(): Promise<void> {
  const [{ version }, certificates] = [ownControlPlane(), ownCertificates()]
  await reissueCertificates(certificates)
  // etcd and the apiserver reload certificates. But before 1.33, the apiserver's loopback certificate lasts a year.
  if (certificates.some(({ expiresMs }) => expiresMs < Date.now()) || compareVersions(version, '1.33.0') < 0)
    await restartApiserver()
  signal('kube-controller-manager', 'SIGTERM')
  signal('kube-scheduler', 'SIGTERM')
  await restartCertificateUsers()
}
