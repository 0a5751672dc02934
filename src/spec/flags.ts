import { type Problem, warning } from '../base/errors.ts'
import { cloudNames, clouds } from '../clouds/registry.ts'
import { clusterWithDefaults } from './defaults.ts'
import { type FlagReader, flagReader, type ListFlag, type NumberFlag } from './flag-values.ts'
import { type AwsFlags, awsOf, masterFields, workerFields } from './kops-flags.ts'
import { masterGroups, nodeGroup } from './master-groups.ts'
import { type NetworkingKind, networkingChoice } from './networking.ts'
import { API_VERSION, type ClusterSpec, type Declaration } from './types.ts'
import {
  type Circumstances,
  routesOf,
  type SortedProblems,
  sortProblems,
  validateDeclaration,
} from './validate.ts'

/** Flags of `create cluster` and `up`, camel-cased as Commander parses them. */
export interface ClusterFlags extends AwsFlags {
  name?: string
  cloud?: string
  zones?: ListFlag
  masterZones?: ListFlag
  controlPlaneZones?: ListFlag
  masterCount?: NumberFlag
  controlPlaneCount?: NumberFlag
  masters?: NumberFlag
  nodeCount?: NumberFlag
  workers?: NumberFlag
  topology?: string
  networking?: string
  podCidr?: string
  serviceCidr?: string
  networkCidr?: string
  dnsZone?: string
  cloudLabels?: string
  kubernetesVersion?: string
  egress?: string
}

/** If there is an error, there is no declaration and nothing may be stored. */
export interface FlagsResult extends SortedProblems {
  declaration?: Declaration
}

/** Seats are letters. */
const maxSeats = 26

/**
 * Translates kops flags into a spec. Pure. On AWS the defaults match kops: one master in the first zone,
 * and as many nodes as zones. On the local cloud they are three masters and one worker. Default CIDRs avoid the
 * host's routes.
 */
export function declarationFromFlags(flags: ClusterFlags, circumstances: Circumstances = {}): FlagsResult {
  const reader = flagReader()
  const name = flags.name?.trim() ?? ''
  if (name === '')
    reader.error('NAME', 'the cluster name is missing', 'Add a name, such as hacluster.example.com.')

  for (const [flag, value] of Object.entries(flags))
    if (value === '' && flag !== 'name') {
      const word = `--${flag.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`
      reader.error(word, `${word} is empty`, 'Add a value, or omit the flag.')
    }
  const zonesGiven = reader.list('--zones', flags.zones)
  const masterZonesFlag = reader.either([
    ['--master-zones', flags.masterZones],
    ['--control-plane-zones', flags.controlPlaneZones],
  ])
  const masterZonesGiven = reader.list(masterZonesFlag.flag, masterZonesFlag.value)
  const everyZone = [...new Set([...(zonesGiven ?? []), ...(masterZonesGiven ?? [])])]
  const cloud =
    reader.choice('--cloud', flags.cloud, cloudNames) ??
    cloudNames.find((name) => everyZone.some((zone) => clouds[name].ownsZone?.(zone))) ??
    'local'
  const { defaults } = clouds[cloud]
  if (everyZone.length === 0 && defaults.zones.length === 0 && reader.errors.length === 0)
    reader.error(
      '--zones',
      `cloud ${cloud} requires zones`,
      'Add --zones, such as --zones us-west-2a,us-west-2b,us-west-2c.',
    )
  const clusterZones =
    everyZone.length > 0
      ? everyZone
      : [...(defaults.zones.length > 0 ? defaults : clouds.local.defaults).zones]
  const nodeZones = zonesGiven ?? clusterZones

  const masters = countMasters(reader, flags, defaults.masters, nodeZones, masterZonesGiven)
  const workersFlag = reader.either([
    ['--node-count', flags.nodeCount],
    ['--workers', flags.workers],
  ])
  const workers = reader.count(workersFlag.flag, workersFlag.value) ?? defaults.workers ?? nodeZones.length

  const networking = networkingOf(flags)
  const cluster = clusterWithDefaults(
    {
      apiVersion: API_VERSION,
      kind: 'Cluster',
      metadata: { name },
      spec: {
        cloud,
        kubernetesVersion: flags.kubernetesVersion,
        zones: clusterZones,
        topology: reader.choice('--topology', flags.topology, ['public', 'private']),
        networking: {
          kind: networking.kind,
          podCidr: flags.podCidr,
          serviceCidr: flags.serviceCidr,
          machineCidr: flags.networkCidr,
        },
        egress: reader.choice('--egress', flags.egress, ['none', 'nat']),
        dnsZone: flags.dnsZone,
        cloudLabels: reader.labels('--cloud-labels', flags.cloudLabels),
        aws: awsOf(reader, flags),
      },
    },
    { taken: routesOf(circumstances) },
  )
  const groups = [
    ...masterGroups(name, masters.zones, masters.count, masterFields(reader, flags)),
    nodeGroup(name, nodeZones, workers, workerFields(reader, flags)),
  ]
  const declaration: Declaration = { cluster, groups }
  const wrongFlags = [...reader.errors, ...networking.problems]
  const reported = new Set(wrongFlags.map((problem) => problem.path))
  const named = validateDeclaration(declaration, circumstances).map((problem) =>
    withFlag(problem, masters.flag, masters.count),
  )
  // Groups are named after their zones here, so a problem with a zone's name is reported only for the zone.
  const wrongZones = named.some(({ severity, path }) => severity === 'error' && path === '--zones')
  const found = named.filter(
    ({ path }) => !reported.has(path) && !(wrongZones && /^groups\[\d+\]\.metadata\.name/.test(path)),
  )
  const sorted = sortProblems([...wrongFlags, ...found])
  if (sorted.errors.length > 0) return sorted
  return { declaration, ...sorted, warnings: [...sorted.warnings, ...kopsWarnings(flags, cluster.spec)] }
}

/** Warns where these flags behave differently than in kops. */
function kopsWarnings(flags: ClusterFlags, { cloud, zones, aws }: ClusterSpec['spec']): Problem[] {
  const remote = zones.find((zone) => /^[a-z]{2,}(-gov)?-[a-z]+-?\d(-[a-z])?$/.test(zone))
  if (cloud === 'local' && flags.cloud === undefined && remote)
    return [
      warning(
        '--zones',
        `${remote} is not an AWS zone, so this cluster runs on this host`,
        'AWS zones are named like us-west-2a. To keep it local, add --cloud local.',
      ),
    ]
  if (cloud !== 'aws' || flags.topology !== undefined) return []
  if (aws?.apiAccess)
    return [
      warning(
        '--topology',
        'unlike with kops, machines are private and need a NAT gateway in each zone',
        'Set --topology explicitly.',
      ),
    ]
  return [
    warning(
      '--topology',
      'unlike with kops, machines are private and need a NAT gateway in each zone, and only they and holdfast reach the API',
      'Set --topology explicitly, and list your addresses in --api-access.',
    ),
  ]
}

function networkingOf(flags: ClusterFlags): { kind: NetworkingKind; problems: Problem[] } {
  const choice = networkingChoice(flags.networking || 'vxlan')
  if ('error' in choice)
    return { kind: 'vxlan', problems: [{ severity: 'error', path: '--networking', ...choice.error }] }
  const { kind, warning } = choice
  return { kind, problems: warning ? [{ severity: 'warning', path: '--networking', ...warning }] : [] }
}

/** The number of masters and their zones, as kops chooses them. */
function countMasters(
  reader: FlagReader,
  flags: ClusterFlags,
  defaultCount: number,
  nodeZones: readonly string[],
  named: readonly string[] | undefined,
): { zones: readonly string[]; count: number; flag: string } {
  const { flag, value } = reader.either<NumberFlag>([
    ['--master-count', flags.masterCount],
    ['--control-plane-count', flags.controlPlaneCount],
    ['--masters', flags.masters],
  ])
  const asked = reader.count(flag, value)
  if (value !== undefined && asked === undefined) return { zones: nodeZones, count: 1, flag }
  if (asked !== undefined && asked > maxSeats) {
    reader.error(flag, `${flag} requests ${asked} masters, but the maximum is seven`, 'Use 3 or 5.')
    return { zones: nodeZones, count: 1, flag }
  }
  if (named) {
    if (asked !== undefined && asked < named.length) {
      const message = `--master-zones lists ${named.length} zones, but ${flag} requests ${asked} masters`
      reader.error(flag, message, 'List no more zones than masters.')
    }
    return { zones: named, count: asked ?? named.length, flag: asked === undefined ? '--master-zones' : flag }
  }
  const count = asked ?? defaultCount
  return { zones: nodeZones, count, flag }
}

/**
 * Replaces the spec path with the corresponding flag. Problems that only block an update keep the path, because the
 * stored spec has no flags.
 */
function withFlag(problem: Problem, masterFlag: string, masters: number): Problem {
  if (problem.blocks === 'update') return problem
  const [, group, field] = /^groups\[(\d+)\]\.spec\.(rootVolumeSizeGib|machineType)/.exec(problem.path) ?? []
  const size = field === 'machineType' ? 'size' : 'volume-size'
  if (group) return { ...problem, path: `--${Number(group) < masters ? 'master' : 'node'}-${size}` }
  const flag = flagOf.find(([pattern]) => pattern.test(problem.path))?.[1]
  return { ...problem, path: flag ?? (problem.path === 'groups' ? masterFlag : problem.path) }
}

const flagOf: [RegExp, string][] = [
  [/^cluster\.metadata\.name/, 'NAME'],
  [/^cluster\.spec\.kubernetesVersion/, '--kubernetes-version'],
  [/^cluster\.spec\.zones/, '--zones'],
  [/^cluster\.spec\.networking\.podCidr/, '--pod-cidr'],
  [/^cluster\.spec\.networking\.serviceCidr/, '--service-cidr'],
  [/^cluster\.spec\.networking\.machineCidr/, '--network-cidr'],
  [/^cluster\.spec\.dnsZone/, '--dns-zone'],
  [/^cluster\.spec\.cloudLabels/, '--cloud-labels'],
  [/^cluster\.spec\.aws\.vpc/, '--vpc'],
  [/^cluster\.spec\.aws\.apiAccess/, '--api-access'],
  [/^cluster\.spec\.aws\.sshAccess/, '--ssh-access'],
  [/^cluster\.spec\.aws\.sshPublicKey/, '--ssh-public-key'],
  [/^cluster\.spec\.aws\.subnets/, '--subnets'],
  [/^cluster\.spec\.aws\.utilitySubnets/, '--utility-subnets'],
  [/^cluster\.spec\.aws\.bastion/, '--bastion'],
  [/^cluster\.spec\.aws\.discoveryStore/, '--discovery-store'],
  [/^cluster\.spec\.aws\.dns/, '--dns'],
  [/^groups\[\d+\]\.spec\.image/, '--image'],
  [/^groups\[\d+\]\.spec\.securityGroups/, '--node-security-groups'],
  [/^groups\[\d+\]\.spec\.mixedInstancesPolicy/, '--node-size'],
  [/^groups\[\d+\]\.spec\.size/, '--node-count'],
  [/^groups\[\d+\]\.spec\.zones/, '--master-zones'],
]
