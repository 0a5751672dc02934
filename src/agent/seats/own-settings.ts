import { readFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../base/errors.ts'
import { parseKubernetesYaml, stringifyKubernetesYaml } from '../../base/kubernetes-yaml.ts'
import { type ComponentField, componentChange } from '../../kube/settings/component.ts'
import { machineFiles } from '../../kube/settings/machine-files.ts'
import { changePod, flagsAndMounts, type StaticPod } from '../../kube/settings/static-pod.ts'
import { crashingPart, startingPart } from '../../state/store/heartbeats.ts'
import {
  noSettings,
  recordKey,
  type SettingsRecord,
  settingsRecordFormat,
} from '../../state/store/settings.ts'
import type { AgentContext } from '../context.ts'
import { writeIfChanged } from '../files.ts'
import { configureMachine } from '../settings/configure-machine.ts'

const maxBackoffMs = 30_000
/** A script may fail at first because the network is not up yet. */
const failureThreshold = 3

/**
 * Reads the settings that this machine was created with, and applies the machine-level ones. Retries until done.
 * @action boot-machine
 */
export async function takeSettings({
  identity,
  store,
  cluster,
  reportWaiting,
}: Pick<AgentContext, 'identity' | 'store' | 'cluster' | 'reportWaiting'>): Promise<SettingsRecord> {
  const { fingerprint } = identity.settings
  if (!fingerprint) return noSettings
  const key = recordKey(identity.cluster, identity.group, fingerprint)
  for (let failures = 0; ; await sleep(Math.min(1_000 * 2 ** failures, maxBackoffMs))) {
    const found = await store
      .recall(key)
      .then(({ stored }) =>
        stored
          ? settingsRecordFormat.parse(stored.value, key)
          : `the state store is unreachable or is missing ${key}`,
      )
      .catch(messageOf)
    reportWaiting(startingPart, typeof found === 'string' ? found : 'applying settings')
    if (typeof found === 'string') continue
    try {
      await configureMachine(machineFiles(found, cluster.spec.networking), found.settings.sysctls)
      reportWaiting(startingPart, undefined)
      reportWaiting(crashingPart, undefined)
      return found
    } catch (error) {
      failures += 1
      reportWaiting(failures < failureThreshold ? startingPart : crashingPart, messageOf(error))
    }
  }
}

/**
 * Writes the files that the component needs for its settings, and returns its manifest with them.
 * @action keep-files
 */
export async function withSettings(
  { settings, cluster }: Pick<AgentContext, 'settings' | 'cluster'>,
  field: ComponentField,
  manifest: string,
): Promise<string> {
  if (settings === noSettings) return manifest
  const pod: StaticPod = parseKubernetesYaml(manifest)
  const base = flagsAndMounts(pod)
  const file = base.args.find(({ name }) => name === 'authentication-config')?.value
  const authentication = file === undefined ? undefined : await readFile(file, 'utf8')
  const change = componentChange(field, settings, {
    ...base,
    authentication,
    kubernetesVersion: cluster.spec.kubernetesVersion,
  })
  for (const { path, content, mode } of change.files) await writeIfChanged(path, content, mode)
  return stringifyKubernetesYaml(changePod(pod, change))
}
