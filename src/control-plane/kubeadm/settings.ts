import { type Format, jsonFormat } from '../../base/format.ts'
import { boolean, listOf, object, oneOf, optional, string } from '../../base/shape.ts'
import type { AddonName, ClusterSpec, Role } from '../../spec/types.ts'
import { parseStoredCluster } from '../../state/store/declarations.ts'
import { settingsFile } from './paths.ts'

/** The agent on a host has no state store, so these settings are its only input. */
export interface AgentSettings {
  node: string
  /** Its InternalIP. */
  address: string
  role: Role
  /** The cluster's document. */
  declaration: string
  agentSha256: string
  /** Stays set once an add-on was on, because its objects have to be removed. */
  hasAddons: boolean
  /** Masters only: the public key of each operator. */
  backupKeys: string[]
  /** Masters only: the record of the backups' destination. */
  destination?: string | undefined
}

export const settingsFormat: Format<AgentSettings> = jsonFormat(
  object<AgentSettings>({
    node: string,
    address: string,
    role: oneOf('master', 'node'),
    declaration: string,
    agentSha256: string,
    hasAddons: boolean,
    backupKeys: listOf(string),
    destination: optional(string),
  }),
)

export const clusterIn = ({ declaration }: AgentSettings): ClusterSpec =>
  parseStoredCluster(declaration, settingsFile)

/** On hosts, Services only get addresses from a declared range. */
export const withWorkingAddons = ({ spec, ...cluster }: ClusterSpec): ClusterSpec => ({
  ...cluster,
  spec: {
    ...spec,
    addons: {
      ...spec.addons,
      loadBalancer: spec.addons.loadBalancer && spec.networking.loadBalancerCidr !== undefined,
    },
  },
})

const addonNames: readonly AddonName[] = ['storage', 'loadBalancer', 'metricsServer']

export const hasAddons = (cluster: ClusterSpec): boolean =>
  addonNames.some((name) => withWorkingAddons(cluster).spec.addons[name])
