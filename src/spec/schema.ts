import { z } from 'zod'
import { type CloudName, cloudNames, clouds } from '../clouds/registry.ts'
import { defaultBackupInterval, defaultRetention } from './backups.ts'
import { chartsSchema } from './charts/schema.ts'
import { etcdDefaults, GIB } from './etcd-defaults.ts'
import { DNS_LABEL, DNS_NAME } from './names.ts'
import { NETWORKING_KINDS } from './networking.ts'
import { defaultBinRetention } from './recycle-bin.ts'
import { defaultRepairAfter } from './repair.ts'
import { count, duration, list, text } from './schema-fields.ts'
import { args, clusterSettingsFields, nodeSettingsFields, secret } from './settings/schema.ts'
import { API_VERSION, type EtcdName, type Retention } from './types.ts'

/*
 * The file format: structure and types only. `validate.ts` checks how values fit together (CIDRs, zones,
 * majorities), so that flags and files produce the same errors. Unknown fields are errors. `npm run reference` writes
 * docs/schema and docs/reference/declaration.md from it.
 */

type Intersection<Union> = (Union extends unknown ? (one: Union) => void : never) extends (
  all: infer All,
) => void
  ? All
  : never

/** The schema accepts every cloud's fields. Validation then reports those that belong to another cloud. */
const ofAllClouds = <Key extends 'fields' | 'groupFields'>(
  key: Key,
): Intersection<(typeof clouds)[CloudName][Key]> =>
  Object.assign({}, ...Object.values(clouds).map((cloud) => cloud[key]))

const countOrPercent = (description: string, preset: number) => {
  const error = 'Use a number of machines, or a percentage of the group such as 25%.'
  const share = z.string().regex(/^\d+%$/, { error })
  return z.union([z.int().nonnegative(), share], { error }).meta({ description, default: preset })
}

const etcd = (name: EtcdName) =>
  z
    .strictObject({
      volumeSizeGib: count(
        `Size of each master's volume for etcd ${name}, in GiB. Default: ${etcdDefaults.local[name].volumeSizeGib} locally, ${etcdDefaults.other[name].volumeSizeGib} on AWS. Existing volumes keep their size.`,
        {
          minimum: 1,
        },
      ).optional(),
      quotaBytes: count(
        `Storage quota for etcd ${name}, in bytes; must fit the volume. Default: ${etcdDefaults.local[name].quotaBytes / GIB} GiB locally, ${etcdDefaults.other[name].quotaBytes / GIB} GiB on AWS.`,
      ).optional(),
    })
    .meta({ description: `The etcd cluster ${name}. Not supported on existing hosts.` })
    .optional()

const addon = (description: string) => z.boolean().meta({ description, default: true }).optional()

const kept = (period: keyof Retention) =>
  count(`How many ${period} backups are kept.`, { minimum: 0, default: defaultRetention[period] }).optional()

const backupsSchema = z
  .strictObject({
    interval: duration('How often masters back up etcd: from 5m to 24h.', defaultBackupInterval),
    retention: z
      .strictObject({ hourly: kept('hourly'), daily: kept('daily'), weekly: kept('weekly') })
      .optional(),
    destination: text(
      'Receives a copy of each backup: `s3://BUCKET/PREFIX`, or a directory on the local cloud.',
    ).optional(),
    endpoint: text('The S3 endpoint if it is not AWS, such as `https://s3.example.com`.').optional(),
    region: text("The bucket's region, if the endpoint needs one.", { pattern: '^[\\w-]+$' }).optional(),
    ca: text(
      "The endpoint's root CA certificate as inline PEM, trusted in addition to the system's CAs.",
    ).optional(),
    revokedKeys: list(
      'An age recipient.',
      'Existing hosts only: backup keys that new backups are not encrypted to. If omitted, the stored list is kept.',
    ).optional(),
  })
  .meta({ description: 'Automatic backups.' })

const revision = text(
  'Set by `get -o json`, so that `replace -f` can detect a concurrent change. Not stored.',
).optional()

export const clusterSchema = z
  .strictObject({
    apiVersion: z.literal(API_VERSION),
    kind: z.literal('Cluster'),
    metadata: z.strictObject({
      name: text("The cluster's name, which may be a DNS name.", { pattern: DNS_NAME }),
      revision,
    }),
    spec: z
      .strictObject({
        cloud: z
          .enum(cloudNames)
          .meta({
            description: 'Where the machines run. With a list of `hosts`, the default is hosts.',
            default: 'local',
          })
          .optional(),
        kubernetesVersion: text('For example 1.36.3. `holdfast version` shows the default.', {
          pattern: '^v?\\d+\\.\\d+\\.\\d+$',
        }).optional(),
        zones: z
          .array(text('A zone.'))
          .min(1)
          .meta({
            description: 'Every zone that groups may use; the local cloud defaults to a, b and c.',
          })
          .optional(),
        topology: z
          .enum(['public', 'private'])
          .meta({ description: 'AWS only: whether machines have public addresses.', default: 'private' })
          .optional(),
        networking: z
          .strictObject({
            kind: z
              .enum(NETWORKING_KINDS)
              .meta({
                description:
                  'vxlan works everywhere; routed needs one layer-2 network; cni: bring your own. The others are [presets](charts.md#presets). If omitted, the stored kind is kept.',
                default: 'vxlan',
              })
              .optional(),
            podCidr: text(
              'The pod CIDR; every node gets a /24 of it. If omitted and the default is in use, another CIDR is chosen.',
              {
                default: '10.244.0.0/16',
              },
            ).optional(),
            serviceCidr: text(
              'The Service CIDR. If omitted and the default is in use, another CIDR is chosen.',
              { default: '10.96.0.0/12' },
            ).optional(),
            machineCidr: text('The machine network CIDR; by default a free one is chosen.').optional(),
            loadBalancerCidr: text(
              "On existing hosts: a free CIDR in the hosts' network, for Services of type LoadBalancer.",
            ).optional(),
            clusterDomain: text('DNS domain inside the cluster.', { default: 'cluster.local' }).optional(),
          })
          .optional(),
        egress: z
          .enum(['none', 'nat'])
          .meta({
            description:
              'Whether machines can reach the internet, for example to pull images. Ignored on existing hosts.',
            default: 'nat',
          })
          .optional(),
        api: z
          .strictObject({
            port: count("The endpoint's port.", { minimum: 1, maximum: 65535, default: 6443 }).optional(),
            dnsName: text(
              "A DNS name for the endpoint, added to the apiservers' certificates. Not supported on existing hosts.",
            ).optional(),
            extraNames: z
              .array(text('A DNS name or an IPv4 address.'))
              .meta({
                description:
                  'Extra DNS names or IPv4 addresses for the apiserver certificates. Not supported on existing hosts.',
              })
              .optional(),
          })
          .optional(),
        etcd: z
          .strictObject({
            main: etcd('main'),
            events: etcd('events'),
            extraArgs: args('Extra flags for every etcd member.'),
            autoDefrag: z
              .boolean()
              .meta({
                description:
                  'Whether the coordinating master defragments members that are half unused or full.',
                default: true,
              })
              .optional(),
          })
          .optional(),
        podSecurity: z
          .enum(['warn', 'baseline', 'restricted'])
          .meta({
            description:
              'The Pod Security Standard for namespaces without their own labels. warn only warns about pods below baseline. On existing hosts, it is only read when the cluster is created.',
            default: 'warn',
          })
          .optional(),
        periodicTrial: z
          .boolean()
          .meta({
            description:
              'Whether the coordinating master runs the `validate` smoke test every five minutes, on one node at a time.',
            default: true,
          })
          .optional(),
        agents: z
          .strictObject({
            dryRun: z
              .boolean()
              .meta({
                description:
                  'Agents only report what they would restart, renew, fail over, fence or replace. They still take backups, and maintain the network and add-ons.',
                default: false,
              })
              .optional(),
            readOnly: z
              .boolean()
              .meta({
                description:
                  'Existing hosts only: agents run on the masters alone, and only take backups and report. `host protect` sets it, and `host convert` removes it.',
                default: false,
              })
              .optional(),
          })
          .meta({ description: 'How the agents act on their own.' })
          .optional(),
        notifications: z
          .strictObject({
            webhook: secret(
              'The URL that gets a message when an alert starts or ends: a Slack, Mattermost or other webhook, or `/api/v2/alerts` of an Alertmanager.',
            ),
            heartbeat: secret(
              'The URL that is called after each scheduled backup that is verified and has reached the backup destination.',
            ),
          })
          .meta({ description: 'Whom the masters [notify](../monitoring.md#get-notified).' })
          .optional(),
        dnsZone: text(
          'AWS only: a Route 53 zone that gets a record for the Kubernetes API: `api.dnsName`, by default api.NAME.',
        ).optional(),
        cloudLabels: z
          .record(z.string(), z.string())
          .meta({ description: "AWS only: tags for the resources in the cluster's stack." })
          .optional(),
        addons: z
          .strictObject({
            storage: addon('A default StorageClass, whose volumes outlive machines.'),
            loadBalancer: addon('Addresses for Services of type LoadBalancer.'),
            metricsServer: addon('Metrics for `kubectl top` and for autoscaling.'),
            kubeProxy: addon('Routes Service traffic. Disable it if your pod network replaces it.'),
            coreDns: addon('DNS for pods. Disable it to install your own.'),
            rook: z
              .boolean()
              .meta({ description: 'Ceph on raw disks; a [preset](charts.md#rook).', default: false })
              .optional(),
          })
          .meta({
            description:
              'Existing hosts always have kube-proxy and CoreDNS. `host adopt` disables the others.',
          })
          .optional(),
        charts: chartsSchema.optional(),
        backups: backupsSchema.optional(),
        recycleBin: z
          .strictObject({
            enabled: addon('If false, volumes are deleted with their PVCs.'),
            retention: duration('How long the volume of a deleted PVC is kept.', defaultBinRetention),
          })
          .meta({
            description:
              'The [recycle bin](recycle-bin.md) for volumes. New clusters have it; for others, omitting it changes nothing.',
          })
          .optional(),
        ...clusterSettingsFields,
        ...ofAllClouds('fields'),
      })
      .optional(),
  })
  .meta({ title: 'Holdfast Cluster' })

export const instanceGroupSchema = z
  .strictObject({
    apiVersion: z.literal(API_VERSION),
    kind: z.literal('InstanceGroup'),
    metadata: z.strictObject({
      name: text("The group's name.", { pattern: DNS_LABEL }),
      cluster: text('The name of the cluster it belongs to.', { pattern: DNS_NAME }),
      revision,
    }),
    spec: z.strictObject({
      role: z
        .enum(['master', 'control-plane', 'node', 'worker'])
        .meta({ description: 'control-plane is an alias for master, and worker for node.' }),
      zones: z.array(text('A zone.')).min(1).meta({
        description: 'A master group has one zone. Workers are spread over the zones of their group.',
      }),
      size: count('The number of machines that the group keeps running; a master group has 0 or 1.', {
        minimum: 0,
        default: 1,
      }).optional(),
      maxSize: count('Workers on AWS only: the maximum size that an autoscaler may set.', {
        minimum: 0,
      }).optional(),
      rawDisks: z
        .array(z.strictObject({ sizeGib: count('Size of the disk in GiB.', { minimum: 1 }) }))
        .meta({
          description: 'Workers on AWS only: empty disks for Rook Ceph. They are deleted with their machine.',
        })
        .optional(),
      seat: text("Masters only: the machine's seat; by default the next free letter.", {
        pattern: '^[a-z]$',
      }).optional(),
      ...ofAllClouds('groupFields'),
      nodeLabels: z.record(z.string(), z.string()).meta({ description: 'Node labels.' }).optional(),
      taints: z
        .array(text('For example dedicated=gpu:NoSchedule.'))
        .meta({ description: 'Node taints, such as `dedicated=gpu:NoSchedule`.' })
        .optional(),
      ...nodeSettingsFields,
      rollingUpdate: z
        .strictObject({
          maxSurge: countOrPercent('Extra machines that start before others are replaced.', 1).optional(),
          maxUnavailable: countOrPercent('Machines that may be unavailable during the update.', 0).optional(),
        })
        .meta({ description: 'Workers only: how many machines a rolling update replaces at a time.' })
        .optional(),
      repair: z
        .strictObject({
          enabled: z
            .boolean()
            .meta({ description: 'Whether unhealthy machines are repaired.', default: true })
            .optional(),
          after: duration(
            'How long a machine must be unhealthy before each repair step; at least 30s.',
            defaultRepairAfter,
          ),
          replace: z
            .boolean()
            .meta({
              description:
                'Whether a machine is replaced if a restart does not help. Default: only if it holds no data.',
            })
            .optional(),
        })
        .meta({
          description:
            'Unhealthy machines are restarted, then replaced. Changes apply to running machines. Not on existing hosts.',
        })
        .optional(),
    }),
  })
  .meta({ title: 'Holdfast InstanceGroup' })

/** As written by a user, before defaults. */
export type ClusterInput = z.infer<typeof clusterSchema>
export type InstanceGroupInput = z.infer<typeof instanceGroupSchema>

/** JSON Schemas for editors, by file name in docs/schema. */
export const jsonSchemas = (): Record<'cluster.json' | 'instancegroup.json', unknown> => ({
  'cluster.json': z.toJSONSchema(clusterSchema, { io: 'input' }),
  'instancegroup.json': z.toJSONSchema(instanceGroupSchema, { io: 'input' }),
})
