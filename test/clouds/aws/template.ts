import type { App } from 'aws-cdk-lib/core'
import { clusterTemplate, type Template } from '../../../src/clouds/aws/stack/template.ts'
import { type ClusterFlags, declarationFromFlags } from '../../../src/spec/flags.ts'
import type { AwsSpec, Declaration, InstanceGroupSpec } from '../../../src/spec/types.ts'

export const zones = (count: number): string =>
  [...'abcdef'.slice(0, count)].map((one) => `us-east-1${one}`).join()

export function declared(flags: ClusterFlags = {}, aws?: AwsSpec): Declaration {
  const all = zones(3)
  const { declaration, errors } = declarationFromFlags({
    name: 'try.example.com',
    zones: all,
    masterZones: all,
    ...flags,
  })
  if (!declaration) throw new Error(errors.map(({ message }) => message).join('; '))
  if (aws) declaration.cluster.spec.aws = aws
  return declaration
}

export const withWorkers = (
  { cluster, groups }: Declaration,
  fields: Partial<InstanceGroupSpec['spec']>,
): Declaration => ({
  cluster,
  groups: groups.map((group) =>
    group.spec.role === 'node' ? { ...group, spec: { ...group.spec, ...fields } } : group,
  ),
})

/** Its private half was not kept. */
export const publicKey =
  'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIBbFVpmfofJkYXqXjw5A5oZ3Muei+10wE2A5+28n9/Io test'

/** Three masters in three zones, everything on. */
export const everything = declared(
  { cloudLabels: 'Team=Dev', nodeSecurityGroups: 'sg-12345678', dnsZone: 'example.com' },
  { apiAccess: ['192.0.2.0/24'], sshAccess: ['198.51.100.0/24'], sshPublicKey: publicKey },
)

type Options = Partial<Parameters<typeof clusterTemplate>[0]>

export const templateOf = (
  declaration: Declaration,
  options: Options = {},
  addChecks?: (app: App) => void,
): Template =>
  clusterTemplate(
    {
      declaration,
      store: { bucket: 'state', prefix: 'clusters' },
      agentSha256: 'a'.repeat(64),
      ...options,
    },
    addChecks,
  )

export interface Resource {
  id: string
  // Whatever a template has; tests name what they expect.
  // biome-ignore lint/suspicious/noExplicitAny: templates are JSON
  properties: any
}

export const resources = ({ Resources }: Template, type: string): Resource[] =>
  Object.entries(Resources)
    .filter(([, { Type }]) => Type === `AWS::${type}`)
    .map(([id, { Properties = {} }]) => ({ id, properties: Properties }))

/** Joins become text, and references become `<ID>`. */
export function plain(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(plain)
  if (typeof value !== 'object' || value === null) return value
  const { Ref, 'Fn::GetAtt': attribute, 'Fn::Join': join } = value as Record<string, unknown>
  if (typeof Ref === 'string') return `<${Ref.replace('AWS::', '')}>`
  if (Array.isArray(attribute)) return `<${attribute.join('.')}>`
  if (Array.isArray(join)) return (plain(join[1]) as string[]).join(join[0])
  return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, plain(inner)]))
}

export const tagsOf = ({ properties }: Resource): Record<string, string> =>
  Object.fromEntries(
    (properties.Tags ?? []).map(({ Key, Value }: { Key: string; Value: string }) => [Key, Value]),
  )
