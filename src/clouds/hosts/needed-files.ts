import { posix } from 'node:path'
import type { Problem } from '../../common/errors.ts'
import { masterManifests } from '../../plan/host-node.ts'
import {
  type ClusterConfiguration,
  type ExtraVolume,
  editCommand,
  settingsOf,
} from './cluster-configuration.ts'
import type { ListedFile, Listing, Wanted } from './list-files.ts'
import { isWithin, normalPath } from './paths.ts'

const inKubernetes = (names: readonly string[]): string[] => names.map((name) => `/etc/kubernetes/${name}`)
const pairs = (...names: string[]): string[] =>
  names.flatMap((name) => [`pki/${name}.crt`, `pki/${name}.key`])

/** The same on every master. New ones get copies. */
export const clusterKeys = inKubernetes([
  ...pairs('ca', 'front-proxy-ca', 'etcd/ca'),
  'pki/sa.key',
  'pki/sa.pub',
])

/** kubeadm makes these for each host. */
const hostFiles = inKubernetes([
  ...['kubelet', 'admin', 'controller-manager', 'scheduler'].map((name) => `${name}.conf`),
  ...pairs('apiserver', 'apiserver-kubelet-client', 'apiserver-etcd-client', 'front-proxy-client'),
  ...pairs('etcd/server', 'etcd/peer', 'etcd/healthcheck-client'),
  ...masterManifests.map((name) => `manifests/${name}.yaml`),
])

/** Every host has its own, whatever they contain at the moment. */
const systemFiles = ['/etc/hosts', '/etc/hostname', '/etc/machine-id', '/etc/resolv.conf']

/** What new masters get besides the cluster's keys: the apiserver's volumes below /etc. */
export const copiedVolumes = (configuration: ClusterConfiguration): string[] =>
  settingsOf(configuration, 'kube-apiserver')
    .extraVolumes.map(({ hostPath }) => normalPath(hostPath))
    .filter((path) => path.startsWith('/etc/') && !systemFiles.includes(path))

/** Volumes whose copy would give new masters the identity of the first. Pure. */
export const volumeProblems = (configuration: ClusterConfiguration): Problem[] =>
  copiedVolumes(configuration).flatMap((volume) => {
    const own = hostFiles.find((file) => isWithin(file, volume))
    if (!own) return []
    return {
      severity: 'error',
      path: 'kubeadm-config',
      message: `\`apiServer.extraVolumes\` has ${volume}, which new masters would get a copy of, but each needs its own ${own}`,
      remedy: `Mount only the files that the apiserver needs, or a folder that has nothing else, both with ${editCommand} and in its manifest. kubeadm mounts /etc/kubernetes/pki anyway.`,
    }
  })

/** Components write there. */
const outputFlags = /^(audit-log-path|log-(file|dir|outputs)|(data|wal|cert)-dir)$/

const volumesOf = (configuration: ClusterConfiguration): ExtraVolume[] =>
  masterManifests.flatMap((component) => settingsOf(configuration, component).extraVolumes)

/** Paths on the host that flags name: `/a`, `/a,/b:name` or `unix:///a`. */
function flagPaths(configuration: ClusterConfiguration): { path: string; isOutput: boolean }[] {
  return masterManifests.flatMap((component) => {
    const { extraArgs, extraVolumes } = settingsOf(configuration, component)
    return extraArgs.flatMap(({ name, value }) =>
      [...String(value).matchAll(/(?:^|,)(?:unix:\/\/)?(\/[^,:]+)/g)].flatMap(([, inPod = '']) => {
        const path = onHost(normalPath(inPod), extraVolumes)
        return path ? [{ path, isOutput: outputFlags.test(name) }] : []
      }),
    )
  })
}

/** Without a volume, a pod sees only these of the host's folders. */
const alwaysMounted =
  /^\/(etc\/(kubernetes\/pki|ssl\/certs|pki|ca-certificates)|usr(\/local)?\/share\/ca-certificates)\//

function onHost(inPod: string, volumes: readonly ExtraVolume[]): string | undefined {
  const [volume] = volumes
    .filter(({ mountPath }) => isWithin(inPod, normalPath(mountPath)))
    .toSorted((one, other) => other.mountPath.length - one.mountPath.length)
  if (volume) return posix.resolve(volume.hostPath, posix.relative(normalPath(volume.mountPath), inPod))
  return alwaysMounted.test(inPod) ? inPod : undefined
}

/** What to compare on a master and a new one. Of a folder with logs or kubeadm's files, only what flags name. Pure. */
export function neededPaths(configuration: ClusterConfiguration): Wanted[] {
  const named = flagPaths(configuration)
  const notCompared = [...hostFiles, ...named.filter(({ isOutput }) => isOutput).map(({ path }) => path)]
  const copied = copiedVolumes(configuration)
  const volumes = volumesOf(configuration).map(({ hostPath }) => {
    const path = normalPath(hostPath)
    const isMixed = isWithin(path, '/var/log') || notCompared.some((other) => isWithin(other, path))
    return { path, isWhole: copied.includes(path) || !isMixed }
  })
  return [
    ...volumes,
    ...named.filter(({ isOutput }) => !isOutput).map(({ path }) => ({ path, isWhole: false })),
  ]
}

export interface FilesOn {
  name: string
  files: Listing
}

/** Files that a new master would lack, and files of its own that are in the way of copies. Pure. */
export function fileProblems(
  configuration: ClusterConfiguration,
  master: FilesOn,
  next: FilesOn,
  getsCopies: boolean,
): Problem[] {
  const copied = getsCopies ? copiedVolumes(configuration) : []
  const logs = flagPaths(configuration).filter(({ isOutput }) => isOutput)
  const [lacking, conflicting]: [string[], string[]] = [[], []]
  for (const [path, file] of master.files) {
    if ([...clusterKeys, ...hostFiles, ...systemFiles].includes(path)) continue
    const there = next.files.get(path)
    const isAnyLog = logs.some((log) => isLog(path, log.path))
    if (isAnyLog && (there || !mustExist(path, file, configuration))) continue
    if (there?.kind === file.kind && there.digest === file.digest) continue
    if (willBeCopied(path, file, copied, master.files)) {
      if (there) conflicting.push(path)
    } else if (file.kind !== 'folder' || mustExist(path, file, configuration)) lacking.push(path)
  }
  const problem = (paths: readonly string[], message: string, remedy: string): Problem[] =>
    paths.length === 0
      ? []
      : [{ severity: 'error', path: `nodes.${next.name}`, message: `${message}: ${someOf(paths)}`, remedy }]
  const hasSocket = lacking.some((path) => master.files.get(path)?.kind === 'socket')
  return [
    ...problem(
      lacking,
      `the control plane needs files of ${master.name} that Holdfast does not copy, and that are missing or different on ${next.name}`,
      `Copy them from ${master.name} to the same paths on ${next.name}.${hasSocket ? ' For a socket, start the program that listens on it there.' : ''}`,
    ),
    ...problem(
      conflicting,
      `copies of the apiserver's volumes on ${master.name} conflict with other files on ${next.name}`,
      `Move them away on ${next.name}, or make them equal. If it needs them as they are, mount less in \`apiServer.extraVolumes\` and in the manifest.`,
    ),
  ]
}

/** Old logs are called `audit-TIME.log`. */
function isLog(path: string, log: string): boolean {
  const { dir, name } = posix.parse(log)
  return path === log || (path.startsWith(`${dir}/${name}-`) && /-\d{4}-\d\d-\d\dT/.test(path))
}

/** tar skips sockets, and copies a link without what is behind it. */
function willBeCopied(path: string, { kind }: ListedFile, copied: readonly string[], all: Listing): boolean {
  const reaches = (volume: string) => path === volume || (isWithin(path, volume) && !all.get(volume)?.target)
  return kind !== 'socket' && copied.some(reaches)
}

/** Whether it is a volume that would not be created. One without a type becomes a folder. */
function mustExist(path: string, { kind }: ListedFile, configuration: ClusterConfiguration): boolean {
  const created = kind === 'folder' ? ['', 'DirectoryOrCreate'] : ['FileOrCreate']
  return volumesOf(configuration).some(
    ({ hostPath, pathType = '' }) => normalPath(hostPath) === path && !created.includes(pathType),
  )
}

const shownPaths = 8

function someOf(paths: readonly string[]): string {
  const more = paths.length - shownPaths
  return `${paths.toSorted().slice(0, shownPaths).join(', ')}${more > 0 ? ` and ${more} more` : ''}`
}
