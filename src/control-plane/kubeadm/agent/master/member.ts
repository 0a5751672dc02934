import { existsSync, readdirSync } from 'node:fs'
import { rm, rmdir, symlink } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { command, etcdToolsFolder } from '../../../../agent/command.ts'
import { readEtcdClientPki } from '../../../../agent/etcd/client-pki.ts'
import { writeDurably } from '../../../../agent/files.ts'
import { isStopped } from '../../../../agent/stopped.ts'
import { ports } from '../../../../base/constants.ts'
import { localHost } from '../../../../base/exec/local.ts'
import { makeFolder } from '../../../../base/system/files.ts'
import { until } from '../../../../base/until.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { type EtcdClient, etcdClient } from '../../../../kube/etcd/client.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import * as pod from '../../../../kube/kubeadm/static-pod.ts'
import { blockFile, type EtcdService, type EtcdSettings, readEtcdService } from '../../host/etcd-service.ts'
import * as paths from '../../host/paths.ts'
import { copyEtcdTools, ownMember } from './etcd.ts'
import {
  isListening,
  keptManifests,
  killPods,
  manifestPath,
  moveIfThere,
  ownManifests,
  processOf,
} from './static-pods.ts'

/** This host's etcd member, whether kubelet or systemd runs it. */
export interface Member {
  kind: 'pod' | 'service'
  /** Its name, URLs, TLS files and `wal-dir`, with the host's paths. */
  settings: EtcdSettings
  dataFolder: string
  /** The user that needs to own the data, if the directory's owner may not be that user. */
  user?: string | undefined
  isRunning(): Promise<boolean>
  /** Whether `stop` keeps it from running. */
  isBlocked(): boolean
  client(): Promise<EtcdClient>
  /** Puts its own version of etcd's binaries on the agent's PATH. */
  provideTools(): Promise<void>
  /** It stays stopped until `start`, even after a reboot. */
  stop(): Promise<void>
  /** Undoes `stop`, and does not wait. Without its data, etcd is not started. */
  start(): Promise<void>
}

/** A spare has the member that it would run as a master. */
export async function findMember(): Promise<Member | undefined> {
  const pods = keptManifests()
  if (pods.etcd) return podMember(pods)
  const service = await readEtcdService(localHost())
  return service && serviceMember(service)
}

export async function requireMember(): Promise<Member> {
  const member = await findMember()
  if (!member) throw new Error('this host has neither an etcd manifest nor an etcd service')
  return member
}

/** Time for a component to shut down gracefully and close its files. */
const gracefulMs = 3_000
const quietMs = 2_000

function podMember(pods: pod.Manifests): Member {
  const manifest = pod.sharedPod(pods.etcd)
  const container = pod.mainContainer(manifest, 'etcd')
  const onHost = ({ name, value }: pod.Flag): string =>
    (name.endsWith('-file') && value && pod.onHost(value, pod.mountsOf(manifest, container))) || value
  const flags = Object.fromEntries(pod.flagsOf(container).map((flag) => [flag.name, onHost(flag)]))
  const walDir = pod.walDirIn(pods)
  return {
    kind: 'pod',
    settings: { ...flags, ...(walDir && { 'wal-dir': walDir }) },
    dataFolder: pod.dataFolderIn(pods),
    isRunning: async () => processOf('etcd') !== undefined,
    isBlocked: () => isPodBlocked('etcd'),
    client: ownMember,
    provideTools: copyEtcdTools,
    // Its apiserver uses no other member.
    stop: stopPods,
    start: () => resumePod('etcd'),
  }
}

export const isPodBlocked = (component: pod.Component): boolean =>
  existsSync(manifestPath(component, paths.recoveryManifests)) && !existsSync(manifestPath(component))

/** A host that only runs an etcd service may have no kubelet. */
export const hasPods = (): boolean => Object.keys(keptManifests()).length > 0

/** Moves the static pod manifests aside, so that kubelet restarts nothing, even after a reboot. */
export async function stopPods(): Promise<void> {
  // kubelet would run these copies instead, so they are moved away permanently.
  for (const file of readdirSync(paths.manifestsFolder).filter(pod.isManifestCopy))
    await moveIfThere(`${paths.manifestsFolder}/${file}`, inKubernetes(`manifest-copies/${file}`))
  await moveIfThere(paths.manifestWithoutData, manifestPath('etcd', paths.recoveryManifests))
  for (const folder of [paths.stoppedManifests, paths.manifestsFolder])
    for (const name of masterManifests)
      await moveIfThere(manifestPath(name, folder), manifestPath(name, paths.recoveryManifests))
  // A spare that takes part in the recovery becomes a full master.
  for (const name of masterManifests.filter((one) => !ownManifests()[one]))
    await moveIfThere(manifestPath(name, paths.spareManifests), manifestPath(name, paths.recoveryManifests))
  await rm(paths.spareManifests, { recursive: true, force: true })
  await sleep(gracefulMs)
  await killPods(masterManifests, quietMs)
}

/**
 * Moves a manifest back, unless a newer one has been written since. etcd never starts without its data, and
 * a controller-manager that a salvage holds stays stopped.
 */
export async function resumePod(name: pod.Component): Promise<void> {
  const kept = manifestPath(name, paths.recoveryManifests)
  const lacksData = name === 'etcd' && !existsSync(`${pod.dataFolderIn(keptManifests())}/member`)
  if (existsSync(manifestPath(name))) await rm(kept, { force: true })
  else if (name === 'kube-controller-manager' && isStopped(name))
    await moveIfThere(kept, manifestPath(name, paths.stoppedManifests))
  else await moveIfThere(kept, lacksData ? paths.manifestWithoutData : manifestPath(name))
}

/** The file is its own marker. Unlike a condition, a failed assertion also fails `systemctl start`, and so a playbook. */
const blockText = (
  unit: string,
): string => `# Holdfast is replacing this member's data. \`holdfast recover\` finishes that, and removes this file.
[Unit]
AssertPathExists=!${blockFile(unit)}
`

function serviceMember({ unit, binary, user, settings }: EtcdService): Member {
  const systemctl = (...words: string[]): Promise<string> => command('systemctl', [...words, unit])
  const [dataFolder = '', block] = [settings['data-dir'], blockFile(unit)]
  // An administrator may also have started etcd from a shell.
  const isRunning = async (): Promise<boolean> =>
    Number(await systemctl('show', '--value', '--property=MainPID')) > 0 ||
    isListening(ports.etcd.main.client)
  const hasEnded = (timeoutMs: number) => until(async () => !(await isRunning()), { timeoutMs, everyMs: 200 })
  return {
    kind: 'service',
    settings,
    dataFolder,
    user,
    isRunning,
    isBlocked: () => existsSync(block),
    async client() {
      const {
        'trusted-ca-file': ca = '',
        'cert-file': clientCert = '',
        'key-file': clientKey = '',
      } = settings
      const endpoints = settings['advertise-client-urls']?.split(',') ?? []
      return etcdClient({ endpoints, ...(await readEtcdClientPki({ ca, clientCert, clientKey })) })
    },
    // Links, because an upgrade replaces the binaries.
    async provideTools() {
      makeFolder(etcdToolsFolder)
      for (const name of ['etcd', 'etcdctl', 'etcdutl']) {
        const own = name === 'etcd' ? binary : `${dirname(binary)}/${name}`
        if (!existsSync(own)) continue
        await rm(`${etcdToolsFolder}/${name}`, { force: true })
        await symlink(own, `${etcdToolsFolder}/${name}`)
      }
    },
    async stop() {
      makeFolder(dirname(block), 0o755)
      await writeDurably(block, blockText(unit), 0o644)
      await command('systemctl', ['daemon-reload'])
      await systemctl('stop', '--no-block')
      if (await hasEnded(gracefulMs)) return
      await systemctl('kill', '--signal=KILL').catch(() => {})
      if (!(await hasEnded(60_000))) throw new Error(`${unit} did not stop, or another process has its port`)
    },
    async start() {
      await rm(block, { force: true })
      await rmdir(dirname(block)).catch(() => {})
      await command('sync', ['--file-system', dirname(dirname(block))])
      await command('systemctl', ['daemon-reload'])
      // systemd may have unloaded a stopped unit.
      await systemctl('reset-failed').catch(() => {})
      // etcd reports its start only once it has quorum.
      if (existsSync(`${dataFolder}/member`)) await systemctl('start', '--no-block')
    },
  }
}
