import { existsSync, readFileSync } from 'node:fs'
import { copyFile, rename, rm } from 'node:fs/promises'
import { writeDurably } from '../../../agent/files.ts'
import { makeFolder } from '../../../base/system/files.ts'
import { compareVersions } from '../../../spec/kubernetes-version.ts'
import { apiPortIn, flagIn, versionIn } from '../manifests/static-pod.ts'
import { certificateIn, type MasterCertificate, masterCertificates } from '../observe/certificates.ts'
import { nodeConfiguration } from '../observe/cluster-configuration.ts'
import { inKubernetes, kubeadmFile, originalFolder } from '../paths.ts'
import { type KubeadmInput, kubeadm } from './kubeadm.ts'
import { readSpareManifests } from './spare.ts'
import { ownManifests, restartApiserver, signal } from './static-pods.ts'

const pki = inKubernetes('pki')
const draft = `${pki}/.holdfast`
const served = ['apiserver.key', 'apiserver.crt']
const hourMs = 3_600_000
const yearMs = 365 * 24 * hourMs

/** The apiserver loads it without a restart. */
async function replaceServed(make: () => Promise<unknown>): Promise<void> {
  await rm(draft, { recursive: true, force: true })
  makeFolder(draft)
  await make()
  for (const file of served) await rename(`${draft}/${file}`, `${pki}/${file}`)
  await rm(draft, { recursive: true })
}

/** Gives the apiserver a certificate with the names in this configuration. */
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

const textOf = (path: string): string | undefined =>
  existsSync(path) ? readFileSync(path, 'utf8') : undefined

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

/** Certificates from another CA are left to their administrator. */
export const ownCertificates = (): MasterCertificate[] =>
  masterCertificates((file) => textOf(inKubernetes(file))).filter(({ isOwn }) => isOwn)

export const lifetimeMs = ({ certificate, expiresMs }: MasterCertificate): number =>
  expiresMs - Date.parse(certificate.validFrom)

/** Gives each certificate its lifetime again, and at least a year. It needs no API, so it also works once they have expired. */
export async function renewCertificates(): Promise<void> {
  const pods = { ...readSpareManifests(), ...ownManifests() }
  const version = versionIn(pods)
  if (!version) throw new Error('this host has no manifest of an apiserver')
  const certificates = ownCertificates()
  const identity = {
    name: 'master',
    address: flagIn(pods, 'kube-apiserver', 'advertise-address') ?? '',
    port: apiPortIn(pods),
  }
  for (const one of certificates) {
    // With its default configuration, kubeadm includes etcd's certificates. Names come from the old certificate.
    const configuration = {
      apiVersion: 'kubeadm.k8s.io/v1beta4',
      kind: 'ClusterConfiguration',
      kubernetesVersion: `v${version}`,
      certificateValidityPeriod: `${Math.floor(Math.max(yearMs, lifetimeMs(one)) / hourMs)}h`,
    } as const
    await kubeadm(['certs', 'renew', one.name], { configuration, identity })
  }
  // etcd and the apiserver load new certificates. Before 1.33, the one that an apiserver makes for itself lasts a year.
  if (certificates.some(({ expiresMs }) => expiresMs < Date.now()) || compareVersions(version, '1.33.0') < 0)
    await restartApiserver()
  signal('kube-controller-manager', 'SIGTERM')
  signal('kube-scheduler', 'SIGTERM')
}
