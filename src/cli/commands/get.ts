import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { formatProblem } from '../format-error.ts'
import { machineHeadings, machineRow, notesOnMachines } from '../machine-row.ts'
import { printItems, stamper, storedSpecText } from '../print.ts'
import { registerEvents } from './events.ts'

/** Names accepted for each kind, including the short names of kops and kubectl. */
const kinds = {
  clusters: ['cluster'],
  machines: ['machine', 'instances', 'instance'],
  volumes: ['volume'],
} as const

type Kind = keyof typeof kinds

export function registerGet(program: CliCommand, cli: Cli): void {
  const get = program.group(
    'get',
    'List clusters, instance groups, machines, volumes or events.',
    `
Examples:
  holdfast get clusters
  holdfast get ig --cluster try -o yaml   The spec, ready for \`holdfast replace -f\`
  holdfast get machines try -o json`,
  )
  registerKind(get, cli, 'clusters')
  registerGroups(get, cli)
  registerKind(get, cli, 'machines')
  registerKind(get, cli, 'volumes')
  registerEvents(get, cli)
}

function registerKind(get: CliCommand, cli: Cli, kind: Kind): void {
  get
    .subcommand(
      `${kind} [NAME]`,
      descriptions[kind],
      `\nExamples:\n  holdfast get ${kind}\n  holdfast get ${kind} NAME -o yaml`,
    )
    .aliases([...kinds[kind]])
    .withOutput()
    .run((options, argument?: string) => show(cli, kind, argument, options))
}

function registerGroups(get: CliCommand, cli: Cli): void {
  get
    .subcommand('instancegroups [GROUP...]', 'List a cluster’s instance groups.', groupsHelp)
    .aliases(['ig', 'instancegroup', 'groups'])
    .withOutput()
    .run((options, words: string[]) => showGroups(cli, words, options))
}

const groupsHelp = `
Specify the cluster with --cluster or HOLDFAST_CLUSTER.

Examples:
  holdfast get ig --cluster try
  holdfast get ig nodes --cluster try -o yaml`

const descriptions: Record<Kind, string> = {
  clusters: 'List clusters. With a NAME and -o yaml, print its spec.',
  machines: 'List a cluster’s machines, and what each is waiting for.',
  volumes: 'List a cluster’s volumes.',
}

async function show(
  cli: Cli,
  kind: Kind,
  argument: string | undefined,
  options: CommonOptions,
): Promise<void> {
  const lists = await import('../../operations/cluster/lists.ts')
  // HOLDFAST_CLUSTER does not restrict a list of all clusters.
  if (kind === 'clusters') return showClusters(cli, cli.namedHere(argument, options), options)
  const name = await cli.clusterName(argument, options)
  if (kind === 'machines') {
    const machines = await cli.operateOn(options, name, (operation, cluster) =>
      lists.listMachines(operation, cluster),
    )
    const nowMs = Date.now()
    printItems(cli, options, { machines }, machineHeadings, (machine) => machineRow(machine, nowMs))
    if (options.output === 'table') cli.io.out(notesOnMachines(machines, nowMs))
    return
  }
  const inventory = await cli.operateOn(options, name, (_, cluster) => lists.listInventory(cluster))
  printItems(
    cli,
    options,
    { volumes: inventory.volumes },
    ['name', 'seat', 'etcd', 'zone', 'size', 'attached to'],
    (volume) => [
      volume.id,
      volume.seat,
      volume.etcd,
      volume.zone,
      `${volume.sizeGib} GiB`,
      volume.attachedTo ?? '-',
    ],
  )
}

async function showGroups(cli: Cli, words: readonly string[], options: CommonOptions): Promise<void> {
  const { groupsAskedFor } = await import('../groups.ts')
  const groups = await groupsAskedFor(cli, words, options)
  if (options.output === 'yaml') return cli.data(await storedSpecText(cli, options, groups))
  printItems(
    cli,
    options,
    { 'instance groups': groups.map(await stamper(cli, options)) },
    ['name', 'role', 'seat', 'size', 'zones', 'machine type'],
    (group) => [
      group.metadata.name,
      group.spec.role,
      group.spec.seat ?? '-',
      String(group.spec.size),
      group.spec.zones.join(','),
      group.spec.machineType ?? '-',
    ],
  )
}

async function showClusters(cli: Cli, name: string | undefined, options: CommonOptions): Promise<void> {
  const [{ listClusters }, { declaredGroups, inSeatOrder }] = await Promise.all([
    import('../../operations/cluster/lists.ts'),
    import('../../spec/master-groups.ts'),
  ])
  const found = await listClusters(await cli.store(options), name, (problem) =>
    cli.io.err(`${formatProblem(problem, cli.colours)}\n`),
  )
  if (name !== undefined && found[0]?.cluster.spec.hosts)
    found[0] = await cli.operateOn(options, name, async (_, { declaration }) => declaration)
  const declarations = found.map(({ cluster, groups }) => ({ cluster, groups: inSeatOrder(groups) }))
  const only = declarations[0]
  if (options.output === 'yaml' && name !== undefined && only) {
    return cli.data(await storedSpecText(cli, options, [only.cluster, ...declaredGroups(only)]))
  }
  const stamped = await stamper(
    cli,
    options,
    declarations.map(({ cluster }) => cluster),
  )
  const sizeOf = (groups: (typeof declarations)[number]['groups'], role: 'master' | 'node') =>
    String(
      groups.filter((group) => group.spec.role === role).reduce((sum, group) => sum + group.spec.size, 0),
    )
  printItems(
    cli,
    options,
    {
      clusters: declarations.map(({ cluster, groups }) => ({
        cluster: stamped(cluster),
        groups: groups.map(stamped),
      })),
    },
    ['name', 'cloud', 'kubernetes', 'masters', 'workers', 'zones', 'networking'],
    ({ cluster, groups }) => [
      cluster.metadata.name,
      cluster.spec.cloud,
      cluster.spec.kubernetesVersion,
      sizeOf(groups, 'master'),
      sizeOf(groups, 'node'),
      cluster.spec.zones.join(','),
      cluster.spec.networking.kind,
    ],
  )
}
