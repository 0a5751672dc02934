import { existsSync, readdirSync, statSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { basename } from 'node:path'
import { readIfThere } from '../../../../agent/files.ts'
import { tryCall } from '../../../../base/errors.ts'
import { localHost } from '../../../../base/exec/local.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { inKubernetes, isWithin } from '../../../../kube/kubeadm/paths.ts'
import { flagIn, hostIn, serverIn } from '../../../../kube/kubeadm/static-pod.ts'
import { cniConfigFile } from '../../../../kube/network/cni.ts'
import { certificateIn, namesIn } from '../../host/certificates.ts'
import { externalEtcdIn } from '../../host/external-etcd.ts'
import { addressIn } from '../../host/hosts-file.ts'
import { listFiles } from '../../host/list-files.ts'
import {
  editsFile,
  endpointFile,
  guardFile,
  inheritedEditsFile,
  keyHistoryFile,
  kubeletPaths,
  manifestsFolder,
  specFile,
  unitFile,
} from '../../host/paths.ts'
import { filesNamedIn, parseKubeletConfig } from '../../manifests/kubelet-config.ts'
import { type CarriedFile, cniFolder, type MasterFiles } from '../../manifests/master-files.ts'
import {
  clusterKeys,
  compareFiles,
  listNeeded,
  masterFiles,
  needsOf,
  readNeeds,
} from '../../manifests/needed-files.ts'
import { readFiles, textOf } from '../files.ts'
import { readOtherCas } from '../keys/kubeconfigs.ts'
import { ownManifests } from '../master/static-pods.ts'

/** What a backup needs in order to rebuild this master on another host. */
export async function readMasterFiles(name: string): Promise<MasterFiles> {
  const pods = ownManifests()
  const editsPath = [inheritedEditsFile, editsFile].find(existsSync)
  const needs = await readNeeds(localHost(), pods, editsPath)
  const own = { name, host: localHost(), files: await listNeeded(localHost(), needs) }
  const { copies, blanks } = await compareFiles(needs, own)
  const served = certificateIn(await readIfThere(inKubernetes('pki/apiserver.crt')))
  // Holdfast's own masters have every key. An administrator may keep those of the CAs elsewhere.
  const shared = existsSync(guardFile) ? clusterKeys : clusterKeys.filter(existsSync)
  const isKeyless = (path: string): boolean =>
    path.endsWith('ca.crt') && !shared.includes(path.replace(/crt$/, 'key'))
  const used = shared.filter((path) => !(externalEtcdIn(pods, existsSync) && path.includes('/etcd/')))
  const issued = [...masterFiles, kubeletPaths.kubeconfig, kubeletPaths.client].filter(existsSync)
  const edits = await readFiles({ paths: editsPath ? [editsPath] : [] })
  const server = serverIn(textOf(inKubernetes('admin.conf')))
  const interfaces = Object.entries(networkInterfaces()).flatMap(([device, addresses = []]) =>
    addresses.flatMap(({ cidr }) => (cidr ? { device, network: cidr } : [])),
  )
  return {
    name,
    address: hostIn(flagIn(pods, 'etcd', 'initial-advertise-peer-urls')),
    networks: interfaces.map(({ network }) => network),
    interfaces: interfaces.filter(({ network }) => !network.includes(':')),
    pods,
    certificateNames: served ? namesIn(served) : [],
    files: [
      ...(await readFiles({ paths: [...shared, ...[keyHistoryFile].filter(existsSync), ...copies] })),
      ...blanks,
      ...edits.map((file) => ({ ...file, path: inheritedEditsFile })),
    ],
    management: !existsSync(guardFile) ? 'none' : existsSync(endpointFile) ? 'routed' : 'guarded',
    server,
    serverAddress: addressIn(textOf('/etc/hosts') ?? '', hostIn(server)),
    otherCas: (await readOtherCas()) || undefined,
    kubelet: textOf(kubeletPaths.config),
    kubeletFlags: textOf('/var/lib/kubelet/kubeadm-flags.env'),
    hostFiles: await readHostFiles(),
    revision: textOf(specFile),
    issued: used.some(isKeyless) ? await readFiles({ paths: issued }) : undefined,
  }
}

const filesIn = (folder: string): string[] =>
  (tryCall(() => readdirSync(folder)) ?? []).flatMap((name) =>
    name.startsWith('.') ? [] : `${folder}/${name}`,
  )

/** Larger ones are not settings. */
const maxHostFileBytes = 2 ** 20

/** A file that cannot be read is left out, because the backup matters more. */
async function readHostFiles(): Promise<CarriedFile[]> {
  const otherPods = filesIn(manifestsFolder).filter(
    (path) => !masterManifests.some((component) => basename(path).startsWith(`${component}.`)),
  )
  // Anything outside /etc is their data, or belongs to the system.
  const mounted = otherPods
    .flatMap((path) => tryCall(() => needsOf({ etcd: textOf(path) ?? '' }).wanted) ?? [])
    .filter(({ path }) => isWithin(path, '/etc'))
  const listed = mounted.length > 0 ? await listFiles(localHost(), mounted).catch(() => []) : []
  const paths = new Set([
    ...otherPods,
    ...[...listed].map(([path]) => path),
    ...['/etc/default/kubelet', '/etc/sysconfig/kubelet'],
    ...filesIn(unitFile('kubelet.service.d')).filter((path) => !/holdfast|10-kubeadm/.test(path)),
    ...filesNamedIn(parseKubeletConfig(textOf(kubeletPaths.config)) ?? {}).filter(
      (path) => path !== '/etc/resolv.conf' && !isWithin(path, '/run'),
    ),
    ...filesIn(cniFolder).filter((path) => /\.(conf|conflist|json)$/.test(path) && path !== cniConfigFile),
  ])
  const small = [...paths].filter((path) => {
    const found = tryCall(() => statSync(path))
    return found?.isFile() && found.size <= maxHostFileBytes
  })
  return (await Promise.all(small.map((path) => readFiles({ paths: [path] }).catch(() => [])))).flat()
}
