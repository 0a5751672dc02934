import type { Problem } from '../base/errors.ts'
import { type Difference, diffDeclarations, isWorkerCount } from './difference.ts'
import { type ClusterFlags, declarationFromFlags, type FlagsResult } from './flags.ts'
import { CLUSTER_SETTINGS } from './settings/types.ts'
import type { Declaration } from './types.ts'
import type { Circumstances } from './validate.ts'

const text = (value: unknown): string => (Array.isArray(value) ? value.join(',') : String(value ?? 'not set'))

/** A difference between two specs. Messages use `what` instead of the path, if it is set. */
type Change = Difference & { what?: string }

function changeText({ path, what = path, from, to }: Change): string {
  const added = /^groups\[([^\]]*)\]$/.exec(path)?.[1]
  return added === undefined
    ? `${what} is ${text(from)} and would change to ${text(to)}`
    : `the group ${added} would be added`
}

/**
 * Handles `up` for an existing cluster. Flags that are not given keep the current values, and the number of workers
 * may change. Any other difference is reported as an error. Returns the existing spec with the new number of
 * workers, or `differs` if the flags are valid but do not match.
 */
export function repeatUp(
  existing: Declaration,
  flags: ClusterFlags,
  circumstances: Circumstances = {},
): FlagsResult & { differs?: true } {
  const { spec, metadata } = existing.cluster
  const nodes = existing.groups.find((group) => group.spec.role === 'node' && group.metadata.name === 'nodes')
  const countGiven = [flags.masters, flags.masterCount, flags.controlPlaneCount].some(
    (value) => value !== undefined,
  )
  const zonesGiven = (flags.masterZones ?? flags.controlPlaneZones) !== undefined
  const wanted = declarationFromFlags(
    {
      ...flags,
      name: metadata.name,
      cloud: flags.cloud ?? spec.cloud,
      zones: flags.zones ?? spec.zones,
      networking: flags.networking ?? spec.networking.kind,
      podCidr: flags.podCidr ?? spec.networking.podCidr,
      serviceCidr: flags.serviceCidr ?? spec.networking.serviceCidr,
      networkCidr: flags.networkCidr ?? spec.networking.machineCidr,
      kubernetesVersion: flags.kubernetesVersion ?? spec.kubernetesVersion,
      topology: flags.topology ?? spec.topology,
      egress: flags.egress ?? spec.egress,
      workers: flags.workers ?? flags.nodeCount ?? nodes?.spec.size ?? 0,
      ...(countGiven ? {} : { masters: masterZones(existing).length }),
    },
    circumstances,
  )
  if (!wanted.declaration) return wanted
  const { declaration } = wanted
  // Flags cannot express master group names. Only their number and zones are compared.
  const masterChange = (path: string, what: string, of: (zones: string[]) => unknown): Change[] => {
    const [from, to] = [of(masterZones(existing)), of(masterZones(declaration))]
    return from === to ? [] : [{ path, what, from, to }]
  }
  const differences: Change[] = [
    ...diffDeclarations(existing, declaration).filter(
      (difference) => !isWorkerCount(difference, existing) && asked(difference, flags, nodes !== undefined),
    ),
    ...(countGiven ? masterChange('--masters', 'the number of masters', (zones) => zones.length) : []),
    ...(zonesGiven ? masterChange('--master-zones', 'the masters’ zones', (zones) => zones.join()) : []),
  ]
  const errors = differences.map(
    (difference): Problem => ({
      severity: 'error',
      path: difference.path,
      message: changeText(difference),
      remedy:
        'For an existing cluster, up can only change the number of workers. Omit the flag, or choose another name.',
    }),
  )
  if (errors.length > 0) return { errors, blockers: [], warnings: [], differs: true }
  const size = declaration.groups.find((group) => group.metadata.name === 'nodes')?.spec.size
  const groups = existing.groups.map((group) =>
    group === nodes && size !== undefined ? { ...group, spec: { ...group.spec, size } } : group,
  )
  return { ...wanted, declaration: { cluster: existing.cluster, groups } }
}

/** The zone of each master, sorted. */
const masterZones = ({ groups }: Declaration): string[] =>
  groups.flatMap(({ spec }) => (spec.role === 'master' ? [spec.zones.join()] : [])).sort()

const withoutFlags = [
  'addons',
  'api',
  'backups',
  'charts',
  'etcd',
  'agents',
  'notifications',
  'periodicTrial',
  'podSecurity',
  'recycleBin',
  ...CLUSTER_SETTINGS,
]

/**
 * Whether the user gave a flag for this difference. A cluster declared in a file can have settings that flags cannot
 * express.
 */
function asked({ path }: Difference, flags: ClusterFlags, hasNodes: boolean): boolean {
  const given = (...values: unknown[]) => values.some((value) => value !== undefined)
  if (path === 'cluster.spec.cloud') return given(flags.cloud)
  if (path === 'cluster.spec.dnsZone') return given(flags.dnsZone)
  if (path.startsWith('cluster.spec.cloudLabels')) return given(flags.cloudLabels)
  if (withoutFlags.includes(/^cluster\.spec\.(\w+)/.exec(path)?.[1] ?? '')) return false
  if (path.startsWith('cluster.spec.networking.clusterDomain')) return false
  if (path.startsWith('cluster.')) return true
  if (path.startsWith('groups[nodes]') && !path.includes('.spec.'))
    return !hasNodes && given(flags.workers, flags.nodeCount)
  if (path.endsWith('.spec.image')) return given(flags.image)
  if (path.endsWith('.spec.machineType'))
    return given(flags.nodeSize, flags.masterSize, flags.controlPlaneSize)
  if (path.endsWith('.spec.securityGroups'))
    return given(flags.nodeSecurityGroups, flags.masterSecurityGroups)
  return path === 'groups[nodes].spec.zones' && given(flags.zones)
}
