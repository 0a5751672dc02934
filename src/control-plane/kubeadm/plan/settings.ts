import { type ConvertStep, nodesIn } from '../../../core/plan/convert.ts'
import { roleOf } from '../../../spec/host-roles.ts'
import { groupOf } from '../../../spec/master-groups.ts'
import { andList } from '../../../spec/nearest.ts'
import { changedSettings, fingerprintOf, kubeProxySettings } from '../../../spec/settings/of-group.ts'
import type { CurrentHost, Declaration, Role } from '../../../spec/types.ts'
import { kubeProxySubject } from '../../checks/settings/finding.ts'
import { editsFileOn, type HostFacts } from '../host/facts.ts'
import { inheritedEditsFile } from '../host/paths.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import { controlPlaneDigest, kubeProxyDigest } from '../observe/recorded-settings.ts'

type Declared = Omit<Declaration<CurrentHost>, 'groups'>

/**
 * Plans the steps that apply the declared settings: masters, kubeadm's configuration, workers, kube-proxy. They follow
 * the other steps, so that there are several apiservers by then. But they precede an upgrade, which takes its flags
 * from kubeadm's configuration, and whose version may reject a flag that is no longer declared. Pure.
 * @param facts for every reachable host
 * @param drift how the hosts and kube-proxy differ from the settings that they were given
 */
export function planSettings(
  { upgrade, others }: Record<'upgrade' | 'others', readonly ConvertStep[]>,
  declared: Declared,
  observed: ObservedCluster | undefined,
  facts: ReadonlyMap<string, HostFacts>,
  drift: ReadonlyMap<string, string> = new Map(),
): Record<'beforeUpgrade' | 'last', ConvertStep[]> {
  const hosts = (declared.cluster.spec.hosts ?? []).filter(({ name }) => facts.has(name))
  if (!hosts.some(({ role }) => role === 'master')) return { beforeUpgrade: [], last: [] }
  const voters = observed?.nodes.filter(({ member }) => member === 'voter').length ?? 0
  const votersAfter = others.at(-1)?.votersAfter ?? voters
  const joining = nodesIn(others, 'add-members', 'start-masters')
  const changing = [...joining, ...nodesIn(others, 'found-cluster', 'join-hosts', 'retire-master')]
  const isEarly = (name: string): boolean => upgrade.length > 0 && !changing.includes(name)
  const anyHasEdits = upgrade.length === 0 && [...facts.values()].some(editsFileOn)
  const stepsOf = (role: Role, early: boolean): ConvertStep[] => {
    const wanted = fingerprintOf(declared, groupOf(declared.cluster, role))
    const count = early ? voters : votersAfter
    return hosts
      .filter((host) => roleOf(host) === role && isEarly(host.name) === early)
      .flatMap(({ name, role: hostRole }): ConvertStep[] => {
        const own = facts.get(name)
        const fields = changedSettings(own?.fingerprint, wanted)
        const inherits = joining.includes(name)
          ? anyHasEdits || controlPlaneDigest(wanted) !== undefined
          : hostRole !== 'spare' && editsFileOn(own) === inheritedEditsFile
        const reason =
          (fields.length > 0 && `changes ${andList(fields)}`) ||
          (own?.isConfiguring && 'a settings change is unfinished') ||
          (inherits && "it has another master's manifests") ||
          (drift.has(name) && `applies the settings again: ${drift.get(name)}`)
        if (!reason) return []
        const meanwhile = role === 'master' && { votersMeanwhile: count - 1 }
        const where = `${role} ${name}`
        return [{ action: 'configure-host', nodes: [name], where, reason, votersAfter: count, ...meanwhile }]
      })
  }
  const { kubeadm, kubeProxy } = clusterSteps(
    declared,
    observed,
    upgrade.length > 0 ? voters : votersAfter,
    drift.get(kubeProxySubject),
  )
  const phase = (early: boolean): ConvertStep[] => {
    const isTurn = early === upgrade.length > 0
    return [
      ...stepsOf('master', early),
      ...(isTurn ? kubeadm : []),
      ...stepsOf('node', early),
      ...(isTurn ? kubeProxy : []),
    ]
  }
  return { beforeUpgrade: phase(true), last: phase(false) }
}

function clusterSteps(
  declared: Declared,
  observed: ObservedCluster | undefined,
  votersAfter: number,
  proxyDrift: string | undefined,
): Record<'kubeadm' | 'kubeProxy', ConvertStep[]> {
  const { controlPlane, kubeProxy } = observed?.recorded ?? {}
  const digest = controlPlaneDigest(fingerprintOf(declared, groupOf(declared.cluster, 'master')))
  const fields = kubeProxySettings(declared.cluster)
  const hasProxy = !observed || 'config.conf' in observed.configMaps['kube-proxy']
  const names = Object.keys({ ...fields, ...kubeProxy?.fields }).filter(
    (name) => JSON.stringify(fields[name]) !== JSON.stringify(kubeProxy?.fields[name]),
  )
  const step = (isDue: boolean, action: ConvertStep['action'], where: string, reason: string) =>
    isDue ? [{ action, nodes: [], where, reason, votersAfter }] : []
  return {
    kubeadm: step(
      digest !== controlPlane?.digest,
      'record-settings',
      'settings in kubeadm-config',
      'so that `kubeadm upgrade` writes the same manifests',
    ),
    kubeProxy: step(
      hasProxy && (kubeProxyDigest(fields) !== kubeProxy?.digest || proxyDrift !== undefined),
      'configure-kube-proxy',
      'kube-proxy',
      [names.length > 0 && `changes ${andList(names)}`, proxyDrift, 'it restarts on one node at a time']
        .filter(Boolean)
        .join('; '),
    ),
  }
}

/** Restoring lost settings restarts components, so it waits for a healthy cluster, and never holds up a repair. Pure. */
export const mayRestoreSettings = ({ nodes }: ObservedCluster, others: readonly ConvertStep[]): boolean =>
  others.length === 0 &&
  nodes.every(
    ({ member, memberError, unreachable, stopped }) =>
      !stopped?.length && !(member && (memberError || unreachable)),
  )
