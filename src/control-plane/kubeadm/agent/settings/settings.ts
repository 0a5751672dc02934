import { existsSync } from 'node:fs'
import { rm, rmdir } from 'node:fs/promises'
import { command } from '../../../../agent/command.ts'
import { readIfThere, writeDurably, writeIfChanged } from '../../../../agent/files.ts'
import { configureMachine } from '../../../../agent/settings/configure-machine.ts'
import { agentFiles } from '../../../../agent/tasks/protocol.ts'
import { messageOf } from '../../../../base/errors.ts'
import { type Format, jsonFormat } from '../../../../base/format.ts'
import { listOf, mapOf, object, optional, string } from '../../../../base/shape.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import type { Component, Manifests } from '../../../../kube/kubeadm/static-pod.ts'
import { componentFolder } from '../../../../kube/settings/component.ts'
import { fingerprintFormat, settingsFailed } from '../../host/applied-settings.ts'
import * as paths from '../../host/paths.ts'
import { editsFormat } from '../../manifests/edit-manifest.ts'
import { replacePod, restartKubelet, stillWorks, whyRejected, workingComponents } from '../master/restart.ts'
import { endPod, ownManifests } from '../master/static-pods.ts'
import {
  appliedFormat,
  type Draft,
  draftSettings,
  nothingApplied,
  readApplied,
  type SettingsRequest,
} from './settings-draft.ts'

/** A write-ahead journal: each entry is saved before its change. */
interface Journal {
  /** Previous contents by path. No `text` means that the file did not exist. */
  files: Record<string, { text?: string | undefined }>
  /** The previous manifests of the stopped components. */
  manifests: Manifests
  /** The units that were restarted. */
  units: string[]
  /** The components that were healthy before the change. */
  working?: string[] | undefined
}

const journalFormat: Format<Journal> = jsonFormat(
  object<Journal>({
    files: mapOf(object({ text: optional(string) })),
    manifests: mapOf(string),
    units: listOf(string),
    working: optional(listOf(string)),
  }),
)

const save = (journal: Journal): Promise<void> =>
  writeDurably(paths.settingsJournal, journalFormat.write(journal))

const workedBefore = ({ working }: Journal): Component[] =>
  masterManifests.filter((component) => working?.includes(component))

const guardUnit = 'holdfast-settings-guard.service'

/** The guard waits for the task's lock, so it acts only if the task is killed or the host restarts. */
const guardText = `[Unit]
Description=Takes back an unfinished change of declared settings
After=containerd.service kubelet.service

[Service]
ExecStart=${agentFiles.node} ${agentFiles.bundle} take-back-settings
Restart=on-failure

[Install]
WantedBy=multi-user.target
`

async function startGuard(journal: Journal): Promise<void> {
  await writeDurably(paths.unitFile(guardUnit), guardText, 0o644)
  await command('systemctl', ['enable', '--now', guardUnit])
  await save(journal)
}

async function removeGuard(...options: string[]): Promise<void> {
  if (!existsSync(paths.unitFile(guardUnit))) return
  await command('systemctl', ['disable', ...options, guardUnit])
  await rm(paths.unitFile(guardUnit))
  await command('systemctl', ['daemon-reload'])
}

/**
 * Applies this host's settings, restarts the affected components, and waits until they are healthy. On failure it rolls
 * back, which needs neither the operator nor the API.
 * @throws HoldfastError `settings-failed`
 */
export async function applySettings(request: SettingsRequest): Promise<void> {
  await rollBack()
  const draft = await draftSettings(request)
  const journal: Journal = { files: {}, manifests: {}, units: [], working: await workingComponents() }
  await startGuard(journal)
  try {
    await applyDraft(journal, draft, request)
    await rm(paths.settingsJournal)
  } catch (error) {
    throw settingsFailed(messageOf(error), await rollBack())
  } finally {
    await rmdir(componentFolder).catch(() => {})
    if (!existsSync(paths.settingsJournal)) await removeGuard('--now')
  }
}

async function place(path: string, text: string | undefined): Promise<void> {
  await (text === undefined ? rm(path, { force: true }) : writeIfChanged(path, text))
}

/** kubelet may admit pods against the Node's previous capacity, so only a second restart shows that they still fit. */
async function tryKubelet(working: readonly Component[]): Promise<void> {
  await restartKubelet()
  if (working.length > 0 && !(await whyRejected(working))) await restartKubelet()
  const rejection = await whyRejected(working)
  if (rejection) throw new Error(rejection)
}

async function applyDraft(journal: Journal, draft: Draft, { fingerprint }: SettingsRequest): Promise<void> {
  const change = async (path: string, text: string | undefined): Promise<void> => {
    journal.files[path] = { text: await readIfThere(path) }
    await save(journal)
    await place(path, text)
  }
  if (draft.containerdConfig) {
    journal.units.push('containerd')
    await change(paths.containerdConfigFile, draft.containerdConfig)
    await command('systemctl', ['restart', 'containerd'])
  }
  // From here on, kubelet would read its new files if anything restarted it.
  if (draft.restartsKubelet) journal.units.push('kubelet')
  await save(journal)
  for (const path of draft.inherited) await change(path, undefined)
  await configureMachine(draft.applied.files, draft.applied.sysctls, { restoresSysctls: true })
  if (draft.restartsKubelet) await tryKubelet(workedBefore(journal))
  const made = Object.entries(draft.made)
  for (const [path, text] of made) if (text !== undefined) await change(path, text)
  const present = ownManifests()
  for (const component of masterManifests) {
    const manifest = draft.manifests[component]
    if (manifest === undefined) continue
    for (const one of component === 'etcd' ? (['etcd', 'kube-apiserver'] as const) : [component])
      Object.assign(journal.manifests, { [one]: present[one] })
    await save(journal)
    if (component === 'etcd') await endPod('kube-apiserver')
    await replacePod(component, manifest, true)
  }
  await stillWorks(workedBefore(journal))
  for (const [path, text] of made) if (text === undefined) await change(path, undefined)
  await change(paths.editsFile, draft.edits && editsFormat.write(draft.edits))
  await change(paths.inheritedEditsFile, undefined)
  await change(paths.appliedFile, fingerprint && appliedFormat.write(draft.applied))
  await change(paths.fingerprintFile, fingerprint && fingerprintFormat.write({ fingerprint }))
}

/**
 * Reverts every change, even if a part fails.
 * @returns the problems that remain with the previous settings
 */
async function rollBack(): Promise<string[]> {
  const text = await readIfThere(paths.settingsJournal)
  if (text === undefined) return []
  const journal = journalFormat.parse(text, paths.settingsJournal)
  const { files, manifests, units } = journal
  const working = workedBefore(journal)
  const problems: string[] = []
  const attempt = (work: Promise<unknown>) => work.catch((error: unknown) => problems.push(messageOf(error)))
  const record = files[paths.appliedFile]
  if (record) await place(paths.appliedFile, record.text)
  const applied = await readApplied()
  await attempt(configureMachine(applied.files, applied.sysctls))
  for (const [path, former] of Object.entries(files)) await place(path, former.text)
  if (units.includes('containerd')) await attempt(command('systemctl', ['restart', 'containerd']))
  if (units.includes('kubelet')) {
    await attempt(restartKubelet())
    // kubelet may have admitted pods against the Node capacity from the bad settings.
    if (await whyRejected(working)) await attempt(restartKubelet())
  }
  problems.push(...(await replacePods(manifests)))
  if (units.length > 0 && problems.length === 0) await attempt(stillWorks(working))
  await rm(paths.settingsJournal)
  return problems
}

/** Installs every manifest, even if a component is unhealthy. @returns the failures */
async function replacePods(manifests: Manifests): Promise<string[]> {
  const problems: string[] = []
  const attempt = (work: Promise<unknown>) => work.catch((error: unknown) => problems.push(messageOf(error)))
  if (manifests.etcd) await attempt(endPod('kube-apiserver'))
  for (const component of masterManifests) {
    const manifest = manifests[component]
    if (manifest !== undefined) await attempt(replacePod(component, manifest, false))
  }
  return problems
}

/**
 * Restarts these components with these manifests. If the task is killed or the host restarts, the guard finishes that.
 * @throws Error listing the components that are unhealthy afterwards
 */
export async function restartPods(manifests: Manifests): Promise<void> {
  await startGuard({ files: {}, manifests, units: [] })
  const problems = await replacePods(manifests)
  await rm(paths.settingsJournal)
  await removeGuard('--now')
  if (problems.length > 0) throw new Error(problems.join('; '))
}

/** The guard unit's task. */
export async function rollBackSettings(): Promise<string[]> {
  const problems = await rollBack()
  await removeGuard()
  return problems
}

/** For a host that leaves the cluster. */
export async function forgetSettings(): Promise<void> {
  await configureMachine(nothingApplied.files)
  for (const path of [paths.appliedFile, paths.fingerprintFile]) await rm(path, { force: true })
}
