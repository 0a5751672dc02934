import { quote } from '../../../base/exec/ssh-command.ts'
import { isOsd } from '../../../kube/scheduling/operators.ts'
import { hostnameLabel, workloadKey, zoneLabel } from '../../../kube/scheduling/read.ts'
import { acceptAnnotation, type Replica } from '../../../kube/scheduling/replica.ts'
import type { Snapshot } from '../../../kube/scheduling/snapshot.ts'
import { quorumOf, type Workload } from '../../../kube/scheduling/workloads.ts'
import { compareVersions } from '../../../spec/kubernetes-version.ts'
import type { Application, Outage } from './outcome.ts'
import { builtIn, noWorkerLeft, type Recovery } from './recovery.ts'

type Remedy = Pick<Application, 'remedy' | 'commands'>

/** Names can come from a dump, so they are quoted like any other input. */
const kubectl = (...words: string[]): string =>
  ['kubectl', ...words.map((word) => (/^[\w./=:-]+$/.test(word) ? word : quote(word)))].join(' ')
const on = (
  { namespace, kind, name }: Pick<Workload, 'namespace' | 'kind' | 'name'>,
  verb: string,
  ...words: string[]
): string => kubectl('-n', namespace, verb, `${kind.toLowerCase()}/${name}`, ...words)
const patch = (workload: Workload, spec: object, rollout: object): string =>
  on(workload, 'patch', '-p', JSON.stringify({ spec: { ...rollout, template: { spec } } }))

export function remedyWhileDown(workload: Workload, { nodeByName, terminatingClaimOf }: Snapshot): Remedy {
  const { kind, pods } = workload
  const isLost = ({ node }: Replica) => nodeByName.get(node)?.isUnreachable
  const stuck = pods.find((one) => isLost(one) && (kind === 'StatefulSet' || one.claims.length > 0))
  const pod = pods.find((one) => !isLost(one)) ?? pods[0]
  // Fencing would delete a bare pod or a terminating PVC for good.
  if (!stuck || kind === 'Pod' || pods.some(terminatingClaimOf))
    return {
      remedy: 'Check its events.',
      commands: [on(pod ? { ...pod, kind: 'Pod' } : workload, 'describe')],
    }
  return {
    remedy: `Repair ${stuck.node}. Or, only if you are sure that it is powered off, release its pods and volumes.`,
    commands: [
      kubectl('taint', 'node', stuck.node, 'node.kubernetes.io/out-of-service=nodeshutdown:NoExecute'),
    ],
  }
}

const addCapacity = 'Add a node or lower the requests'
const prerequisites: Partial<Record<NonNullable<Recovery['cause']>, string>> = {
  selector: 'Give a node elsewhere the labels that it selects',
  taints: 'Uncordon or add a node that it can use',
  ports: 'Add a node, or replace its host port with a Service',
  'anti-affinity': 'Add a node, or make the anti-affinity preferred',
  toleration: 'Set `tolerationSeconds` for node.kubernetes.io/unreachable',
  pinned: 'Remove its nodeName',
  limit: 'Make room under that limit',
  resources: addCapacity,
  contended: addCapacity,
  preempts: addCapacity,
}

/** Why adding replicas is not a safe fix, and what to do instead. */
function manualFix(
  workload: Workload,
  pod: Replica,
  { outlook, cause }: Recovery,
  { volumesOf, nodeByName, terminatingClaimOf, minReplicas }: Snapshot,
  replicas: number,
): string | undefined {
  const { kind, pods, controller, namespace } = workload
  const claim = pods.map(terminatingClaimOf).find(Boolean)
  if (claim) return `Copy its data to a new PVC, because ${claim} is deleted once its pods stop`
  if (outlook === noWorkerLeft.outlook) return 'Add a worker elsewhere'
  if (cause === 'nfs') return 'Move its data to storage that does not depend on one node'
  if (cause === 'dependency') return 'Let what it depends on survive that loss'
  if (isOsd(pod))
    return 'Give each pool three replicas, a `failureDomain` of host or zone, and OSDs in three of those'
  if (quorumOf(workload) > 1) return 'Spread at least three members so that no node or zone has half of them'
  if (kind === 'Pod') return 'Run it as a Deployment with two replicas'
  if (kind === 'DaemonSet') return 'Let it run on more nodes and zones'
  if (namespace === 'openshift-ingress') return 'Set `replicas` and `nodePlacement` in its IngressController'
  const current = controller?.replicas ?? pods.length
  if (
    pod.rules.hasHostPath ||
    volumesOf(pod).filter(({ isShared, nodeAffinity }) => isShared && !nodeAffinity).length <
      pod.claims.length
  )
    return 'Replicate its data to an instance elsewhere, or use storage that spans nodes and zones'
  // A second writer can corrupt data, and a new member can change a quorum.
  if (
    kind === 'StatefulSet'
      ? replicas > current
      : current === 1 && (pod.rules.hasData || controller?.recreates)
  )
    return 'Add a replica elsewhere, if the application supports that'
  // An operator would revert a patch.
  const owner = controller?.operator ?? kind
  if (!builtIn.includes(owner)) return `Configure the ${owner} with replicas on several nodes and zones`
  if (controller?.isReconciled)
    return 'Ask your provider for more replicas, because the addon manager reverts changes'
  if ((minReplicas.get(workloadKey(namespace, workload)) ?? replicas) < replicas)
    return `Set \`minReplicas: ${replicas}\` in its HorizontalPodAutoscaler, then spread its replicas`
  // The spread constraint counts the nodes that the affinity rules out, so new pods would stay Pending.
  if (pod.rules.affinity.length > 0)
    return 'Spread the pods that its affinity selects, or make the affinity preferred, then spread its replicas'
  // Recreate stops all pods, then waits for the unreachable one too.
  const stuck = controller?.recreates && pods.find(({ node }) => nodeByName.get(node)?.isUnreachable)
  if (stuck) return `Repair or fence ${stuck.node}, then spread its replicas`
  return controller?.holdsRollout
    ? 'Spread its replicas and roll that out yourself, because its rollouts are paused or manual'
    : undefined
}

/** Undefined if it is unknown. An empty selector would spread nothing. */
function selectorOf({ controller, pods }: Workload): object | undefined {
  const common = Object.entries(pods[0]?.labels ?? {}).filter(
    ([key, value]) => !key.endsWith('-hash') && pods.every(({ labels }) => labels[key] === value),
  )
  return controller?.selector ?? (common.length > 0 ? { matchLabels: Object.fromEntries(common) } : undefined)
}

/** The patch needs `nodeTaintsPolicy` and `matchLabelKeys`, which are on by default from Kubernetes 1.27. */
const hasSpreadPolicies = (version: string): boolean =>
  !/^v?1\./.test(version) || compareVersions(version.replace(/^v/, ''), '1.27.0') >= 0

/** @param zones how many zones to spread over; 0 to spread over nodes */
export function remedyFor(
  workload: Workload,
  outages: readonly (Outage & Recovery)[],
  snapshot: Snapshot,
  zones: number,
  version: string,
): Remedy {
  const { kind, controller, ready, pods, budgets, namespace } = workload
  const [pod, worst] = [ready[0] as Replica, outages[0] as Outage & Recovery]
  const current = controller?.replicas ?? pods.length
  const desired = Math.max(1, ...budgets.map((one) => Math.min(one.desired, ready.length)))
  const domains = Math.max(2, zones || new Set(ready.map(({ node }) => node)).size)
  const replicas = Math.max(current, Math.ceil((desired * domains) / (domains - 1)))
  const labelSelector = selectorOf(workload)
  const manual =
    manualFix(workload, pod, worst, snapshot, replicas) ??
    (labelSelector && hasSpreadPolicies(version)
      ? undefined
      : `Run ${replicas} replicas with a topology spread constraint`)
  if (manual) {
    const annotation = `${acceptAnnotation}=${outages.every(({ loss }) => loss === 'zone') ? 'zone' : 'any'}`
    // The annotation counts only on objects that can be read.
    const targets = controller ? [workload] : ready.slice(0, 1).map((one) => ({ ...one, kind: 'Pod' }))
    return {
      remedy: `${manual}. Or accept the risk.`,
      commands: targets.map((one) => on(one, 'annotate', '--overwrite', annotation)),
    }
  }
  // The default maxUnavailable of 25% rounds down to 0, and the old pods may leave no node for a surge pod.
  const mayStall =
    kind === 'Deployment' &&
    !controller?.recreates &&
    replicas < 4 &&
    (pod.rules.ports.length > 0 ||
      pod.rules.antiAffinity.some((term) => snapshot.selectedBy(term, pod).includes(pod)))
  // The patch merges into existing constraints, and minDomains can block replacements once a domain is lost.
  const withoutMinDomains = pod.rules.spread.some(({ minDomains }) => minDomains) && { minDomains: null }
  const constraint = {
    topologyKey: zones > 0 ? zoneLabel : hostnameLabel,
    maxSkew: 1,
    whenUnsatisfiable: 'DoNotSchedule',
    // Otherwise the lost nodes count as an empty domain, and block the replacements.
    nodeTaintsPolicy: 'Honor',
    ...withoutMinDomains,
    labelSelector,
    ...(kind === 'Deployment' && { matchLabelKeys: ['pod-template-hash'] }),
  }
  const existing = pod.rules.spread
    .filter(({ topologyKey }) => topologyKey !== constraint.topologyKey)
    .map(({ topologyKey }) => ({ topologyKey, nodeTaintsPolicy: 'Honor', ...withoutMinDomains }))
  const first = worst.cause && prerequisites[worst.cause]
  // A relative budget grows with the replicas.
  const relative = budgets.filter(
    ({ isRelative }) => isRelative && outages.some(({ remaining }) => remaining > 0),
  )
  return {
    remedy: [
      first && `${first}.`,
      `Run ${replicas} replicas across ${zones > 0 ? 'zones' : 'nodes'}${current === 1 ? ', if it supports more than one' : ''}.`,
      ...relative.map((one) => `Make budget ${one.name} require ${one.desired}.`),
      kind.startsWith('Replica')
        ? 'Then delete its old pods one at a time.'
        : `The patch restarts its pods${controller?.recreates ? ', all at once' : ''}.`,
      mayStall && 'It also lets rollouts stop one pod first, to make room.',
      pod.rules.hasScratchVolume && 'That erases their emptyDir and ephemeral volumes.',
      withoutMinDomains && 'The patch removes minDomains, which can block replacements.',
    ]
      .filter(Boolean)
      .join(' '),
    commands: [
      patch(
        workload,
        {
          ...(worst.cause === 'pinned' && { nodeName: null }),
          topologySpreadConstraints: [constraint, ...existing],
        },
        { replicas, ...(mayStall && { strategy: { rollingUpdate: { maxUnavailable: 1 } } }) },
      ),
      ...relative.map(({ name, desired: minAvailable }) =>
        on(
          { namespace, kind: 'pdb', name },
          'patch',
          '-p',
          JSON.stringify({ spec: { minAvailable, maxUnavailable: null } }),
        ),
      ),
    ],
  }
}
