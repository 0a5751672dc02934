import { existsSync } from 'node:fs'
import { command } from '../../../../agent/command.ts'
import { readIfThere } from '../../../../agent/files.ts'
import { registriesFolder } from '../../../../base/constants.ts'
import { type Format, jsonFormat } from '../../../../base/format.ts'
import { listOf, mapOf, number, object, string } from '../../../../base/shape.ts'
import { listIfThere } from '../../../../base/system/files.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { isWithin, normalizePath } from '../../../../kube/kubeadm/paths.ts'
import {
  type Component,
  containersOf,
  flagIn,
  flagsOf,
  type Manifests,
  mainContainer,
  mountsOf,
  onHost,
  parsePod,
  versionIn,
} from '../../../../kube/kubeadm/static-pod.ts'
import { type ComponentChange, componentFolder } from '../../../../kube/settings/component.ts'
import { declaredKubeletFlags, kubeletFolder } from '../../../../kube/settings/kubelet.ts'
import { type MachineFile, type MachineFiles, machineFiles } from '../../../../kube/settings/machine-files.ts'
import type { Fingerprint } from '../../../../spec/settings/of-group.ts'
import type { ClusterSpec } from '../../../../spec/types.ts'
import { type SettingsRecord, textOf } from '../../../../state/store/settings.ts'
import { kubeletFlagsDropIn, withRegistriesFolder } from '../../host/applied-settings.ts'
import * as paths from '../../host/paths.ts'
import {
  changeOf,
  editManifest,
  editsFormat,
  type MasterEdits,
  withoutSettings,
} from '../../manifests/edit-manifest.ts'
import { copiedFiles } from '../files.ts'
import { ownManifests } from '../master/static-pods.ts'

export interface SettingsRequest {
  record: SettingsRecord
  fingerprint: Fingerprint | undefined
  networking: ClusterSpec['spec']['networking']
  /** The cluster's version, for an apiserver whose image has none. */
  kubernetesVersion: string
}

/** The last input to `configureMachine`, and the resolved references that backups need. */
export interface Applied {
  files: MachineFiles
  sysctls: Record<string, string>
  texts: Record<string, string>
}

const fileList = listOf(object<MachineFile>({ path: string, content: string, mode: number }))

export const appliedFormat: Format<Applied> = jsonFormat(
  object<Applied>({
    files: object<MachineFiles>({ plain: fileList, runtime: fileList, boot: fileList }),
    sysctls: mapOf(string),
    texts: mapOf(string),
  }),
)

export const nothingApplied: Applied = { files: { plain: [], runtime: [], boot: [] }, sysctls: {}, texts: {} }

export async function readApplied(): Promise<Applied> {
  const text = await readIfThere(paths.appliedFile)
  return text === undefined ? nothingApplied : appliedFormat.parse(text, paths.appliedFile)
}

/** Everything that new settings change on this host. */
export interface Draft {
  applied: Applied
  edits: MasterEdits | undefined
  /** Declared files that came with another master's manifests. This host never owned them, so they are not restored. */
  inherited: string[]
  /** Files generated for the apiserver. Undefined marks one that is no longer needed. */
  made: Record<string, string | undefined>
  /** The manifests of the components to restart. */
  manifests: Manifests
  restartsKubelet: boolean
  containerdConfig: string | undefined
}

/** Changes nothing. */
export async function draftSettings(request: SettingsRequest): Promise<Draft> {
  const { settings, texts } = request.record
  const files = machineFiles(request.record, request.networking)
  const ofKubeadm = (await readIfThere('/var/lib/kubelet/kubeadm-flags.env')) ?? ''
  const flags = declaredKubeletFlags(settings, /--kube-reserved=([^\s"]+)/.exec(ofKubeadm)?.[1])
  if (Object.keys(flags).length > 0)
    files.plain.push(kubeletFlagsDropIn(await command('systemctl', ['cat', 'kubelet']), flags))
  const isInherited = existsSync(paths.inheritedEditsFile)
  const former = await readEdits(isInherited ? paths.inheritedEditsFile : paths.editsFile)
  const pods = await draftPods(request, former)
  const edits = pods.flatMap(({ component, edit }) => (edit ? [[component, edit]] : []))
  const made = pods.flatMap(({ change }) => change.files)
  const old = (await listIfThere(componentFolder)).map((name) => `${componentFolder}/${name}`)
  const before = (await readApplied()).files
  const changed = await changedPaths(before, [...Object.values(files).flat(), ...made])
  const declared = declaredPaths(before, files).filter((path) => changed.includes(path))
  const restarting = pods.filter(
    (pod) =>
      pod.text !== pod.present ||
      changed.some((path) => reads(pod, path)) ||
      declared.some((path) => isMounted(pod.text, path)),
  )
  // An apiserver uses only the local member, and would fail requests without it.
  const withEtcd = restarting.some(({ component }) => component === 'etcd')
  const ofKubelet = JSON.stringify([settings.kubelet, settings.kubeletExtraArgs])
  const isOwnRuntime = settings.registries && existsSync('/opt/holdfast/bin/containerd')
  const config = isOwnRuntime && (await readIfThere(paths.containerdConfigFile))
  return {
    applied: { files, sysctls: settings.sysctls ?? {}, texts },
    edits:
      edits.length > 0
        ? { manifests: Object.fromEntries(edits), files: (settings.files ?? []).map(({ path }) => path) }
        : undefined,
    inherited: isInherited ? (await copiedFiles()).filter((path) => former.files.includes(path)) : [],
    made: Object.fromEntries([
      ...old.map((path) => [path, undefined]),
      ...made.map(({ path, content }) => [path, content]),
    ]),
    manifests: Object.fromEntries(
      pods
        .filter((pod) => restarting.includes(pod) || (withEtcd && pod.component === 'kube-apiserver'))
        .map(({ component, text }) => [component, text]),
    ),
    restartsKubelet: changed.some((path) => isKubeletFile(path) || ofKubelet.includes(JSON.stringify(path))),
    containerdConfig: config ? withRegistriesFolder(config) : undefined,
  }
}

interface PodDraft extends ReturnType<typeof editManifest> {
  component: Component
  present: string
  change: ComponentChange
}

async function readEdits(file: string): Promise<MasterEdits> {
  const text = await readIfThere(file)
  return text === undefined ? { manifests: {}, files: [] } : editsFormat.parse(text, file)
}

async function draftPods(
  { record, kubernetesVersion }: SettingsRequest,
  { manifests: edits }: MasterEdits,
): Promise<PodDraft[]> {
  const pods = ownManifests()
  const drafts: PodDraft[] = []
  for (const component of masterManifests) {
    const present = pods[component]
    if (present === undefined) continue
    const base = withoutSettings(present, component, edits[component])
    const change = changeOf(base, component, record, {
      kubernetesVersion: versionIn(pods) ?? kubernetesVersion,
      authentication: component === 'kube-apiserver' ? await ownAuthentication(base, record) : undefined,
    })
    drafts.push({ component, present, change, ...editManifest({ present, base }, component, change) })
  }
  return drafts
}

/** The administrator's file, which `oidc` extends. Without it, the apiserver would lose their issuers and rules. */
export async function ownAuthentication(base: string, record: SettingsRecord): Promise<string | undefined> {
  const named = flagIn({ 'kube-apiserver': base }, 'kube-apiserver', 'authentication-config')
  if (!named || !record.settings.oidc) return undefined
  const path = hostPathIn(base, 'kube-apiserver', named)
  const declared = record.settings.files?.find((file) => file.path === path)
  const text = declared ? textOf(record, declared.content) : path && (await readIfThere(path))
  if (text !== undefined) return text
  throw new Error(
    `oidc extends the apiserver's existing --authentication-config, but ${path ?? named} is missing on this host. Copy it from another master.`,
  )
}

function hostPathIn(manifest: string, component: Component, inPod: string): string | undefined {
  const pod = parsePod(manifest)
  return onHost(inPod, mountsOf(pod, mainContainer(pod, component)))
}

/** Files whose content changes or is reverted. */
async function changedPaths(before: MachineFiles, after: readonly MachineFile[]): Promise<string[]> {
  const changed = [...before.plain, ...before.runtime]
    .map(({ path }) => path)
    .filter((path) => !after.some((file) => file.path === path))
  for (const { path, content } of after) if ((await readIfThere(path)) !== content) changed.push(path)
  return changed
}

/** Whether a flag or declared volume covers the file. The apiserver also reads system CAs, for issuers and webhooks. */
function reads({ component, text, change }: PodDraft, path: string): boolean {
  const values = flagsOf(mainContainer(parsePod(text), component)).map(({ value }) => value)
  return (
    values.some((value) => value.startsWith('/') && hostPathIn(text, component, value) === path) ||
    change.volumes.some(({ hostPath }) => isWithin(path, normalizePath(hostPath))) ||
    (component === 'kube-apiserver' && isWithin(path, '/etc/ssl/certs'))
  )
}

/**
 * The paths in the `files` setting. Control plane pods may mount Holdfast's kubelet and containerd files, but never
 * read them.
 */
export const declaredPaths = (...lists: MachineFiles[]): string[] =>
  lists
    .flatMap(({ plain }) => plain.map(({ path }) => path))
    .filter(
      (path) => ![paths.kubeletFlagsFile, kubeletFolder, registriesFolder].some((own) => isWithin(path, own)),
    )

/** A file passed by flag may refer to any other file that the pod mounts. */
export function isMounted(manifest: string, path: string): boolean {
  const pod = parsePod(manifest)
  return containersOf(pod).some((container) =>
    mountsOf(pod, container).some(({ hostPath }) => isWithin(path, hostPath)),
  )
}

const kubeletFiles = [
  kubeletFolder,
  '/etc/default/kubelet',
  '/etc/sysconfig/kubelet',
  '/var/lib/kubelet/config.yaml',
  '/var/lib/kubelet/kubeadm-flags.env',
]

/** Whether kubelet or its unit reads this file when it starts. */
export const isKubeletFile = (path: string): boolean =>
  kubeletFiles.some((own) => isWithin(path, own)) ||
  /\/systemd\/system\/kubelet\.service(\.d\/[^/]+\.conf)?$/.test(path)
