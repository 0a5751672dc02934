import { sha256Of } from '../../../base/digest.ts'
import type { ConvertStep } from '../../../core/plan/convert.ts'
import { sharedNamespace } from '../../../kube/smoke-test/namespaces.ts'
import { healingOf } from '../../../spec/healing.ts'
import { hasSpares } from '../../../spec/host-roles.ts'
import type { ClusterSpec, Declaration, HostSpec } from '../../../spec/types.ts'
import { controlsFileFor, controlsOf } from '../fencing/controls.ts'
import { type DesiredAgentSettings, settingsFor } from '../host/agent-settings.ts'
import { isSameSettings } from '../host/settings.ts'
import type { HostsObservation } from '../observe/hosts.ts'

/** A step for these hosts, if there are any. It does not change etcd membership. */
export const stepOn = (
  hosts: readonly Pick<HostSpec, 'name'>[],
  subject: string,
  step: Pick<ConvertStep, 'action' | 'reason' | 'votersAfter'>,
): ConvertStep[] => {
  const nodes = hosts.map(({ name }) => name)
  return nodes.length > 0 ? [{ ...step, nodes, where: `${subject} ${nodes.join(', ')}` }] : []
}

export const reachableHosts = ({ spec }: ClusterSpec, { facts }: HostsObservation): HostSpec[] =>
  (spec.hosts ?? []).filter(({ name }) => facts.has(name))

export function planAgentFiles(
  cluster: ClusterSpec,
  observation: HostsObservation,
  votersAfter: number,
): ConvertStep[] {
  const lacking = reachableHosts(cluster, observation).filter(
    ({ name }) => !observation.facts.get(name)?.hasAgentFiles,
  )
  return stepOn(lacking, 'agent on', {
    action: 'copy-agent',
    reason: 'installs it in /opt/holdfast',
    votersAfter,
  })
}

export function planAgentStart(
  desired: DesiredAgentSettings,
  observation: HostsObservation,
  votersAfter: number,
): ConvertStep[] {
  const { observed, facts } = observation
  const outdated = reachableHosts(desired.cluster, observation).filter(({ name, role }) => {
    const internalIp = observed?.nodes.find((node) => node.name === name)?.internalIp ?? ''
    const { settings, waiting } = facts.get(name) ?? {}
    if (!waiting || (role !== 'node' && desired.backupKey === undefined)) return true
    const host = { name, internalIp, role: role === 'node' ? role : 'master' } as const
    return !isSameSettings(settingsFor(desired, host, facts, observed?.nodes), settings)
  })
  const { etcd, periodicTrial } = desired.cluster.spec
  const defrag = etcd.autoDefrag === false ? '' : 'defragments etcd, '
  const smokeTest =
    periodicTrial === false
      ? ''
      : `starts two test pods in namespace ${sharedNamespace} every five minutes, lists Secrets daily, `
  const reason = `renews certificates, takes backups, ${defrag}${smokeTest}and manages the network and add-ons; ${describeHealing(desired.cluster)}`
  return stepOn(outdated, 'agent on', { action: 'start-agent', reason, votersAfter })
}

function describeHealing({ spec }: ClusterSpec): string {
  if (spec.agents?.dryRun) return 'in this dry run, it only reports what it would renew, defragment or heal'
  if (!healingOf(spec)?.isEnabled) return 'self-healing is disabled unless you set `repair: {enabled: true}`'
  return hasSpares(spec.hosts ?? [])
    ? 'self-healing is enabled: a spare replaces a failed master'
    : 'self-healing is enabled, but without a spare, a failed master must be replaced manually'
}

/** Gives masters and spares the fencing configuration, and removes it from other hosts. */
export function planFencing(
  { cluster, inputTexts }: Declaration,
  observation: HostsObservation,
  votersAfter: number,
): ConvertStep[] {
  const controls = controlsOf(cluster.spec.hosts ?? [], inputTexts)
  const outdated = reachableHosts(cluster, observation).filter((host) => {
    const file = controlsFileFor(host, controls)
    return observation.facts.get(host.name)?.powerSha256 !== (file && sha256Of(file))
  })
  const reason = outdated.some((host) => controlsFileFor(host, controls))
    ? 'copies the BMC options and passwords to masters and spares'
    : 'removes the BMC options and passwords'
  return stepOn(outdated, 'fencing on', { action: 'configure-power', reason, votersAfter })
}
