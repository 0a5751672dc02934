import { blocker, type Problem } from '../../../base/errors.ts'
import { type ConvertStep, nodesIn } from '../../../core/plan/convert.ts'
import { isMaster } from '../../../core/plan/host-node.ts'
import type { CurrentHost, Declaration } from '../../../spec/types.ts'
import { keys } from '../../../state/store/keys.ts'
import type { StateStore } from '../../../state/store/store.ts'
import { splitBrainProblems } from '../checks/split-brain.ts'
import type { Access } from '../observe/access.ts'
import type { HostsObservation } from '../observe/hosts.ts'
import { balancerProblems, joinProblems } from './balancer.ts'
import { refusals } from './cluster.ts'
import { fencingProblems } from './fencing.ts'
import { firstMasterProblems } from './first-master.ts'
import { bootstrapProblems, newHostPreflight, takeoverProblems } from './new-hosts.ts'
import { settingsProblems } from './settings.ts'
import { earlyKubeletProblems, unsupported } from './upgrade.ts'

/** Runs every preflight check that these steps need. Changes nothing. */
export async function preflight(
  access: Access,
  store: StateStore,
  declaration: Declaration<CurrentHost>,
  observation: HostsObservation,
  { steps, problems }: { steps: readonly ConvertStep[]; problems: readonly Problem[] },
): Promise<Problem[]> {
  const { cluster } = declaration
  const { observed, unreachable, facts } = observation
  const { hosts, kubernetesVersion } = cluster.spec
  if (!hosts) return [noHosts]
  // After a split brain, any other finding may describe the wrong cluster.
  const split = observed ? await splitBrainProblems(access, observed) : []
  if (split.length > 0) return split
  const isNew =
    nodesIn(steps, 'found-cluster').length > 0 && !(await store.get(keys.masterFiles(cluster.metadata.name)))
  const [first, second] = observed?.nodes.filter(isMaster) ?? []
  const grows = observed && first && !second && nodesIn(steps, 'add-members').length > 0
  return [
    ...unreachable.map((problem): Problem => ({ ...problem, severity: observed ? 'warning' : 'error' })),
    ...(observed ? await refusals(access, cluster, observed, steps) : []),
    ...problems,
    ...[...nodesIn(steps, 'found-cluster'), ...nodesIn(steps, 'add-members')].flatMap((name) => {
      const why = facts.get(name)?.unmounted
      return why ? blocker(name, why, 'Mount it first, because it would cover any new etcd data.') : []
    }),
    ...(grows ? await access.readApi((api) => firstMasterProblems(api, observed, first)) : []),
    ...(observed ? earlyKubeletProblems(observed, steps) : []),
    ...(await settingsProblems(access, cluster, observation, steps)),
    ...(isNew ? bootstrapProblems(kubernetesVersion) : []),
    ...takeoverProblems(cluster, observation),
    ...(await newHostPreflight(access, cluster, observation, steps)),
    ...(nodesIn(steps, 'install-programs').length > 0 ? unsupported(kubernetesVersion) : []),
    ...(await balancerProblems(access, cluster, observed)),
    ...(observed ? await joinProblems(access, cluster, observed, nodesIn(steps, 'join-hosts')) : []),
    ...(await fencingProblems(access, declaration, facts)),
  ]
}

const noHosts = blocker(
  'cluster.spec.hosts',
  'no hosts specified',
  'List them in `spec.hosts`, or adopt a cluster with `holdfast host adopt HOST`.',
)
