import { messageOf } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { within } from '../../../base/time-limit.ts'
import { kubeletDropIn } from '../../../kube/settings/kubelet.ts'
import { shortenMessage } from '../../../kube/smoke-test/findings.ts'
import { andList } from '../../../spec/nearest.ts'
import {
  changedSettings,
  type Fingerprint,
  fingerprintOf,
  kubeProxySettings,
  settingsOfGroup,
} from '../../../spec/settings/of-group.ts'
import type { Declaration, InstanceGroupSpec } from '../../../spec/types.ts'
import { compareMachine, expectedFiles, kubeletDifferences } from './compare-machine.ts'
import type { SettingsFinding } from './finding.ts'
import { readMachineState } from './read-machine.ts'

export interface SettledMachine {
  name: string
  group: InstanceGroupSpec
  /** Identifies the settings that it was given. */
  fingerprint: Fingerprint | undefined
  /** Why it cannot be read now. */
  obstacle?: string | undefined
  host(): Promise<Host>
}

export interface SettingsReader {
  /** With its `inputTexts`. */
  declaration: Omit<Declaration, 'groups'>
  kubeletConfig(node: string): Promise<unknown>
  /** How to apply new settings, and how to restore those that a machine has lost. */
  remedies: Record<'pending' | 'differs', string>
  /** Reads only the masters and a sample of the others. */
  isQuick?: boolean | undefined
}

const quickSample = 8
const machineTimeoutMs = 45_000

export const declaresSettings = ({ cluster, groups }: Declaration): boolean =>
  [kubeProxySettings(cluster), ...groups.map((group) => settingsOfGroup(cluster, group))].some(
    (settings) => Object.keys(settings).length > 0,
  )

/** Reads the settings back from each machine that was given the declared ones. Changes nothing. */
export async function machineFindings(
  reader: SettingsReader,
  machines: readonly SettledMachine[],
): Promise<SettingsFinding[]> {
  const workers = machines.filter(({ group }) => group.spec.role !== 'master')
  const skipped = new Set(reader.isQuick ? workers.slice(quickSample) : [])
  const found = await mapLimit(machines, hostsAtOnce, async (machine): Promise<SettingsFinding[]> => {
    const subject = machine.name
    const unknown = (text: string): SettingsFinding[] => [{ subject, state: 'unknown', text }]
    const wanted = fingerprintOf(reader.declaration, machine.group)
    if (!wanted && !machine.fingerprint) return []
    if (machine.obstacle) return unknown(machine.obstacle)
    const changed = changedSettings(machine.fingerprint, wanted)
    const text = `changes to ${andList(changed)} are not applied yet`
    if (changed.length > 0) return [{ subject, state: 'pending', text, remedy: reader.remedies.pending }]
    if (skipped.has(machine)) return unknown('skipped by --quick')
    return within(machineTimeoutMs, readBack(reader, machine)).catch((error: unknown) =>
      unknown(shortenMessage(messageOf(error))),
    )
  })
  return found.flat()
}

async function readBack(
  { declaration: { cluster, inputTexts = new Map() }, kubeletConfig, remedies }: SettingsReader,
  { name: subject, group, host }: SettledMachine,
): Promise<SettingsFinding[]> {
  const record = { settings: settingsOfGroup(cluster, group), texts: Object.fromEntries(inputTexts) }
  const state = await readMachineState(await host(), {
    files: [...expectedFiles(record, cluster).keys()],
    sysctls: Object.keys(record.settings.sysctls ?? {}),
  })
  const { differs, unknown } = compareMachine(record, cluster, state)
  try {
    if (kubeletDropIn(record.settings))
      differs.push(...kubeletDifferences(record, await kubeletConfig(subject)))
  } catch (error) {
    unknown.push(shortenMessage(`the kubelet's configuration cannot be read: ${messageOf(error)}`))
  }
  const findings: SettingsFinding[] = [
    { subject, state: 'differs', text: differs.join(', '), remedy: remedies.differs },
    { subject, state: 'unknown', text: unknown.join(', ') },
  ]
  return findings.filter(({ text }) => text !== '')
}
