import { existsSync } from 'node:fs'
import { copyFile, readFile, rm, rmdir, symlink } from 'node:fs/promises'
import { command } from '../../../../agent/command.ts'
import { writeDurably } from '../../../../agent/files.ts'
import { changeHostsFile } from '../../../../agent/node/hosts-file.ts'
import { succeeds } from '../../../../base/errors.ts'
import { makeFolder } from '../../../../base/system/files.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { databaseIn } from '../../../../kube/etcd/salvage/salvage.ts'
import { inKubernetes, kubernetesFolder, normalizePath } from '../../../../kube/kubeadm/paths.ts'
import { imagesIn, type Manifests } from '../../../../kube/kubeadm/static-pod.ts'
import { parseKubeconfig } from '../../../../state/pki/kubeconfig.ts'
import { addressIn, withName } from '../../host/hosts-file.ts'
import * as paths from '../../host/paths.ts'
import { type CarriedFile, type Management, textOfFile } from '../../manifests/master-files.ts'
import { masterFiles, masterKubeconfigs } from '../../manifests/needed-files.ts'
import { placeFiles, writeFiles } from '../files.ts'
import { keepCrossSigned } from '../keys/key-history.ts'
import { trustAtEndpoint, trustInKubeconfigs } from '../keys/kubeconfigs.ts'
import { copyEtcdTools } from '../master/etcd.ts'
import { guardEtcd } from '../master/etcd-guard.ts'
import { provideImage } from '../master/images.ts'
import { requireMember } from '../master/member.ts'
import { manifestPath, processOf } from '../master/static-pods.ts'
import { nameEndpoint } from '../node/endpoint.ts'
import { writeKubeletCertificate } from '../rescue.ts'
import { exchangeData, prepareData, resumePods } from './recovery.ts'

/** The tasks that turn a host that is in no cluster into a lost master. */

export interface NewMaster {
  management: Management
  /** The keys, and what else the control plane reads. */
  files: CarriedFile[]
  /** What belongs to the host rather than to its control plane. */
  hostFiles: CarriedFile[]
  /** The lost master's certificates and kubeconfigs, if no new ones can be issued. */
  issued: CarriedFile[] | undefined
  /** What the endpoint's clients trust besides the cluster's CA. */
  otherCas: string | undefined
  manifests: Required<Manifests>
  /** The configuration for `kubeadm init`. */
  kubeadm: string
  certificatesDir: string | undefined
  /** An entry for /etc/hosts. */
  endpoint: { name: string; address: string } | undefined
}

async function runPhases(configuration: string, ...phases: string[]): Promise<void> {
  const file = `/run/holdfast/restore-${process.pid}.yaml`
  await writeDurably(file, configuration)
  const running = phases.map((phase) =>
    command('kubeadm', ['init', 'phase', ...phase.split(' '), `--config=${file}`], { timeoutMs: 5 * 60_000 }),
  )
  await Promise.allSettled(running)
  await rm(file)
  await Promise.all(running)
}

/**
 * Writes a master's files, and starts nothing. Its manifests wait where a recovery keeps them.
 * @returns whether the host has etcd's tools. Only containerd can provide them before etcd runs.
 */
export async function placeMaster(master: NewMaster): Promise<boolean> {
  const { management, manifests, endpoint, issued } = master
  // First, so that a host without the images gets no keys.
  await Promise.all(imagesIn(manifests).map(provideImage))
  await linkCertificates(master.certificatesDir)
  await (management === 'none' ? placeFiles(master.files) : writeFiles(master))
  await placeFiles(master.hostFiles)
  makeFolder(paths.manifestsFolder)
  for (const name of masterManifests)
    await writeDurably(manifestPath(name, paths.recoveryManifests), manifests[name])
  if (endpoint && management === 'routed') await nameEndpoint(endpoint)
  else if (endpoint)
    await changeHostsFile((text) =>
      addressIn(text, endpoint.name) ? text : withName(text, endpoint.name, endpoint.address),
    )
  if (management !== 'none') {
    await writeDurably(paths.kubeadmFile, master.kubeadm)
    await guardEtcd()
  }
  const [hasTools] = await Promise.all([
    succeeds(copyEtcdTools()),
    issued ? reuseCertificates(issued) : issueCertificates(master),
  ])
  return hasTools
}

/** Kubespray keeps the keys in another directory, and links the usual one to it. */
async function linkCertificates(folder: string | undefined): Promise<void> {
  const usual = inKubernetes('pki')
  if (!folder || normalizePath(folder) === usual) return
  for (const one of [kubernetesFolder, folder]) makeFolder(one)
  await rmdir(usual).catch(() => {})
  if (!existsSync(usual)) await symlink(folder, usual)
}

async function reuseCertificates(issued: readonly CarriedFile[]): Promise<void> {
  const client = issued.find(({ path }) => path === paths.kubeletPaths.client)
  await placeFiles(issued.filter((file) => file !== client))
  if (client) await writeKubeletCertificate(textOfFile(client))
  // Without the CA key, every phase of `kubeadm init` requires this file, which masters that joined do not have.
  const superAdmin = inKubernetes('super-admin.conf')
  if (!existsSync(superAdmin)) await copyFile(inKubernetes('admin.conf'), superAdmin)
}

async function issueCertificates({ kubeadm, otherCas }: NewMaster): Promise<void> {
  const { kubeconfig, client } = paths.kubeletPaths
  // kubeadm rejects certificates that an earlier attempt issued for other names.
  for (const file of [...masterFiles, kubeconfig]) await rm(file, { force: true })
  await runPhases(kubeadm, 'certs all', 'kubeconfig all')
  await keepCrossSigned()
  await trustInKubeconfigs()
  await trustAtEndpoint(otherCas, [...masterKubeconfigs, kubeconfig].filter(existsSync))
  // As `kubeadm init` does at its end, so that kubelet uses the certificates that it rotates.
  const text = await readFile(kubeconfig, 'utf8')
  const { cert, key } = parseKubeconfig(text, kubeconfig)
  await writeKubeletCertificate(`${cert}${key}`)
  await writeDurably(kubeconfig, text.replace(/^( *client-(?:certificate|key))-data:.*$/gm, `$1: ${client}`))
}

/**
 * Restores the uploaded snapshot, unless an earlier attempt has, and starts kubelet with etcd.
 * @param flags for `etcdutl snapshot restore`
 */
export async function startRestoredData({
  flags,
  kubeadm,
}: Pick<NewMaster, 'kubeadm'> & { flags: readonly string[] }): Promise<void> {
  const member = await requireMember()
  if (!existsSync(databaseIn(member.dataFolder))) {
    await prepareData({ flags })
    await exchangeData(member)
  }
  await rm(paths.recoverySnapshot, { force: true })
  if (processOf('etcd') !== undefined) return
  await command('systemctl', ['stop', 'kubelet'])
  await resumePods({ pods: ['etcd'] })
  await runPhases(kubeadm, 'kubelet-start')
}
