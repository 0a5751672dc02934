import { error, type Problem, warning } from '../../../base/errors.ts'
import { certificateNames } from '../../../core/plan/api-route.ts'
import { type ConvertStep, nodesIn } from '../../../core/plan/convert.ts'
import { type HostNode, hostPortOf } from '../../../core/plan/host-node.ts'
import { masterNames } from '../../../spec/host-roles.ts'
import type { ClusterSpec, CurrentHost, HostSpec } from '../../../spec/types.ts'
import { clusterIn } from '../host/settings.ts'
import { kubeVipFor, obsoleteKubeVip } from '../manifests/kube-vip.ts'
import type { Access } from '../observe/access.ts'
import type { HostsObservation } from '../observe/hosts.ts'
import type { ObservedCluster } from '../observe/observe.ts'
import { spareFindings } from '../observe/spares.ts'
import { unfinishedRotation } from '../pki/rotation-record.ts'
import { reachableHosts, stepOn } from './agents.ts'

const namesOf = (hosts: readonly Pick<HostSpec, 'name'>[]): string[] => hosts.map(({ name }) => name)
const sparesIn = ({ spec }: ClusterSpec): string[] =>
  namesOf((spec.hosts ?? []).filter(({ role }) => role === 'spare'))

/** A spare that an earlier release prepared has no copy. It gets one when it is next prepared for another reason. */
function hasCurrentKubeVip(observed: ObservedCluster, node: HostNode): boolean {
  const hasCopy = Object.keys(observed.facts.get(node.name)?.kubeVip ?? {}).length > 0
  if (!hasCopy && !observed.endpoint.existing) return true
  return kubeVipFor(observed, node).files.length + obsoleteKubeVip(observed, node).length === 0
}

/** The spares whose keys, certificates, manifests and files match a current master's. Changes nothing. */
export async function currentSpares(
  access: Pick<Access, 'hostOf'>,
  cluster: ClusterSpec<CurrentHost>,
  observed: ObservedCluster,
): Promise<string[]> {
  const needed = certificateNames(observed, [], cluster.spec.balancer)
  const prepared = observed.nodes.filter(
    (node) =>
      sparesIn(cluster).includes(node.name) &&
      node.hasSpareManifests &&
      node.isPrepared &&
      hasCurrentKubeVip(observed, node) &&
      node.expiring.length === 0 &&
      needed.every((name) => node.certificateNames.includes(name)),
  )
  const outdated = (await spareFindings(access, observed, prepared)).map(({ subject }) => subject)
  return namesOf(prepared).filter((name) => !outdated.includes(name))
}

/**
 * Prepares the spares that will be outdated after these steps. Pure.
 * @param current the spares that need nothing unless these steps change the masters
 */
export function planSpares(
  steps: readonly ConvertStep[],
  cluster: ClusterSpec<CurrentHost>,
  observation: HostsObservation,
  current: readonly string[],
  votersAfter: number,
): ConvertStep[] {
  const changed = nodesIn(
    steps,
    'configure-host',
    'upgrade-control-plane',
    'upgrade-node',
    'certify-masters',
    'retire-master',
  )
  const changesMasters = masterNames(cluster.spec.hosts).some((name) => changed.includes(name))
  const outdated = reachableHosts(cluster, observation)
    // A key rotation updates its spares itself.
    .filter(({ name, role }) => role === 'spare' && !unfinishedRotation([observation.facts.get(name)]))
    .filter(({ name }) => changesMasters || changed.includes(name) || !current.includes(name))
  const { observed } = observation
  const getsKubeVip = observed?.nodes.some(
    (node) => namesOf(outdated).includes(node.name) && kubeVipFor(observed, node).files.length > 0,
  )
  const reason = [
    `copies the cluster PKI and the masters' images, files and manifests${getsKubeVip ? ', including kube-vip' : ''}`,
    'starts nothing',
    ...(observed?.endpoint.existing ? [`the endpoint stays ${hostPortOf(observed.endpoint)}`] : []),
  ].join('; ')
  return stepOn(outdated, 'spare', { action: 'prepare-spares', reason, votersAfter })
}

/** Warns about a failover, and rejects a spec that omits a spare, such as a stale one on another workstation. Pure. */
export function failoverProblems(
  declared: ClusterSpec,
  present: ClusterSpec<CurrentHost>,
  { nodes, facts }: ObservedCluster,
): Problem[] {
  const { name } = declared.metadata
  const [before, now] = [sparesIn(declared), sparesIn(present)]
  const promoted = before.filter((host) => !now.includes(host))
  const known = nodes.flatMap((node) => {
    const settings = node.member && facts.get(node.name)?.settings
    return settings ? sparesIn(clusterIn(settings)) : []
  })
  const isForgotten = (host: string): boolean =>
    before.length === 0 || !declared.spec.hosts?.some((one) => one.name === host && one.role !== 'node')
  return [
    ...[...new Set(known)]
      .filter(isForgotten)
      .map((host) =>
        error(
          'cluster.spec.hosts',
          `the agents list ${host} as a spare, but this cluster spec does not, so applying it could undo a failover`,
          `Add the spare to the spec, or rerun \`holdfast host adopt\`. To change roles, use \`holdfast host convert ${name}\` with --masters and --spares.`,
        ),
      ),
    ...(promoted.length === 0
      ? []
      : [
          warning(
            'cluster.spec.hosts',
            `spare ${promoted.join(', ')} has replaced ${now.filter((host) => !before.includes(host)).join(', ')} and remains a master`,
            `No action is needed. To choose other masters, use \`holdfast host convert ${name} --masters\`.`,
          ),
        ]),
  ]
}
