import { messageOf, type Problem } from '../../common/errors.ts'
import type { Host } from '../../hosts/host.ts'
import { type ConvertStep, conversionProblems } from '../../plan/convert.ts'
import { type HostNode, hasControlPlane, isMaster } from '../../plan/host-node.ts'
import { mastersAmong } from '../../spec/master-groups.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { addressProblems } from './address-problems.ts'
import { isForMasters } from './cluster-configuration.ts'
import {
  certificateProblems,
  endpointNameProblems,
  endpointPortProblems,
  unreachedProblems,
} from './endpoint-problems.ts'
import { listFiles, listFilesWithReferences } from './list-files.ts'
import type { SeenCluster } from './look.ts'
import { driftProblems, hostSpecificProblems } from './manifest-drift.ts'
import { fileProblems, neededPaths, volumeProblems } from './needed-files.ts'
import { readManifests } from './read-manifests.ts'

interface Hosts {
  hostOf(name: string, address: string): Host
}

/** What a plan touches. Nothing else can be damaged, so nothing else is a reason to refuse it. */
export interface Scope {
  /** Hosts that get their manifests from kubeadm's configuration. */
  joining: string[]
  /** Those of them that get copies of the apiserver's volumes. */
  prepared: string[]
  /** Masters that stay and keep their manifests. New ones must be like them. */
  models: HostNode[]
  /** Masters whose apiserver gets a new certificate. */
  certified: string[]
  /** Nodes that get another version. */
  upgraded: string[]
  /** Whether nodes begin to use the endpoint's name as Holdfast resolves it. */
  takesEndpoint: boolean
}

/** Pure. */
export function scopeOf(
  { nodes, configuration, endpoint }: SeenCluster,
  wanted: readonly string[],
  steps: readonly ConvertStep[],
): Scope {
  const named = (...actions: ConvertStep['action'][]) => [
    ...new Set(steps.flatMap((step) => (actions.includes(step.action) ? step.nodes : []))),
  ]
  const joining = named('prepare-masters', 'add-members', 'start-masters').filter(
    (name) => !nodes.some((node) => node.name === name && hasControlPlane(node)),
  )
  return {
    joining,
    prepared: named('prepare-masters'),
    models: nodes.filter(
      (node) => isMaster(node) && wanted.includes(node.name) && !joining.includes(node.name),
    ),
    certified: named('certify-masters'),
    upgraded: named('upgrade-node'),
    takesEndpoint: steps.length > 0 && !isForMasters(configuration, endpoint),
  }
}

/** What prevents these steps in a running cluster, and everything that they would damage. Changes nothing on hosts. */
export async function refusals(
  access: Hosts,
  { spec }: ClusterSpec,
  seen: SeenCluster,
  steps: readonly ConvertStep[],
): Promise<Problem[]> {
  const mismatched = steps.length > 0 ? addressProblems(seen) : []
  // Then it is not even known which nodes are masters.
  if (mismatched.length > 0) return mismatched
  const hosts = spec.hosts ?? []
  const wanted = mastersAmong(hosts).map(({ name }) => name)
  const scope = scopeOf(seen, wanted, steps)
  const grows = scope.joining.length > 0
  const joining = hosts
    .filter(({ name }) => scope.joining.includes(name))
    .filter(({ name }) => !seen.nodes.some((node) => node.name === name && node.unreachable))
    .map(({ name, address }) => access.hostOf(name, address))
  const [drift, files] = await Promise.all([
    driftOn(access, seen, scope),
    grows ? filesOn(access, seen, scope, joining) : [],
  ])
  return [
    ...conversionProblems(seen, wanted, spec.balancer),
    ...(scope.takesEndpoint ? endpointNameProblems(seen) : []),
    ...(scope.takesEndpoint || grows ? endpointPortProblems(seen) : []),
    ...unreachedProblems(seen),
    ...certificateProblems(seen, scope.certified),
    ...(grows ? hostSpecificProblems(seen) : []),
    ...drift,
    ...files,
  ]
}

/** `kubeadm upgrade` also writes manifests from the configuration. Its users know that, so it is only a warning. */
async function driftOn({ hostOf }: Hosts, seen: SeenCluster, scope: Scope): Promise<Problem[]> {
  const { configuration, apiserverPort: port, nodes } = seen
  const grows = scope.joining.length > 0
  const isHighlyAvailable = nodes.filter(({ member }) => member === 'voter').length > 1
  const compared = scope.models.filter(({ name }) => grows || scope.upgraded.includes(name))
  const found = compared.map(({ name, address }) =>
    orProblem(name, 'its manifests cannot be compared with kubeadm-config', async () => {
      const manifests = await readManifests(hostOf(name, address), configuration, { name, address, port })
      const isUpgraded = scope.upgraded.includes(name)
      return driftProblems({ name, address, manifests, configuration, isHighlyAvailable, isUpgraded })
    }),
  )
  return (await Promise.all(found))
    .flat()
    .map((problem) => (grows ? problem : { ...problem, severity: 'warning' }))
}

async function filesOn(
  { hostOf }: Hosts,
  { configuration }: SeenCluster,
  { models: [model], prepared }: Scope,
  joining: readonly Host[],
): Promise<Problem[]> {
  const tooWide = prepared.length > 0 ? volumeProblems(configuration) : []
  const paths = neededPaths(configuration)
  if (!model || tooWide.length > 0 || paths.length === 0) return tooWide
  const failure = 'the files that the control plane needs cannot be read'
  return orProblem(model.name, failure, async () => {
    const files = await listFilesWithReferences(hostOf(model.name, model.address), paths)
    const same = [...files.keys()].map((path) => ({ path, isWhole: false }))
    const found = joining.map((host) =>
      orProblem(host.name, failure, async () => {
        const there = { name: host.name, files: await listFiles(host, same) }
        return fileProblems(configuration, { name: model.name, files }, there, prepared.includes(host.name))
      }),
    )
    return (await Promise.all(found)).flat()
  })
}

/** What could not be checked is not safe. */
const orProblem = (node: string, failure: string, check: () => Promise<Problem[]>): Promise<Problem[]> =>
  check().catch((error: unknown) => [
    {
      severity: 'error',
      path: `nodes.${node}`,
      message: `${failure}: ${messageOf(error)}`,
      remedy: 'Fix the cause, then run the same command again.',
    },
  ])
