import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { HoldfastError } from '../../base/errors.ts'
import type { ClusterSpec, InstanceGroupSpec } from '../../spec/types.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { pickGroups } from '../groups.ts'
import { type FileOptions, fileOption, ignoreOption } from '../options.ts'
import { specText } from '../print.ts'
import { readInput, readSources } from '../read-input.ts'
import { planOrApply } from '../show-plan.ts'

export function registerEdit(program: CliCommand, cli: Cli): void {
  const edit = program.group(
    'edit',
    'Edit a spec in your editor, and show what would change.',
    '\nExamples:\n  holdfast edit cluster try\n  holdfast edit ig nodes --cluster try',
  )
  edit
    .subcommand('cluster [NAME]', 'Edit a cluster and its instance groups.')
    .runOnCluster(async (name, options) => {
      const { currentSpec } = await import('../../operations/operation.ts')
      const declaration = await cli.operate(options, (operation) => currentSpec(operation, name))
      await editAndReplace(cli, options, name, [declaration.cluster, ...declaration.groups])
    })
  edit
    .subcommand('instancegroup <GROUP>', 'Edit one instance group.')
    .alias('ig')
    .runOnCluster(async (name, options, groupName: string) => {
      const { listGroups } = await import('../../operations/cluster/lists.ts')
      const groups = await listGroups(await cli.store(options), name)
      await editAndReplace(cli, options, name, pickGroups(name, groups, [groupName]))
    })
}

async function editAndReplace(
  cli: Cli,
  options: CommonOptions,
  cluster: string,
  documents: readonly (ClusterSpec | InstanceGroupSpec)[],
): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-edit-'))
  const file = join(folder, `${cluster}.yaml`)
  const before = specText(documents)
  await writeFile(file, before, { mode: 0o600 })
  const editor = cli.io.env['VISUAL'] || cli.io.env['EDITOR'] || 'vi'
  const exitStatus = await cli.io.attach(['sh', '-c', `${editor} "$1"`, 'edit', file])
  const text = await readFile(file, 'utf8')
  // Keep the edited file whatever happens, so that the user's work is not lost.
  if (text === before) await rm(folder, { recursive: true })
  if (exitStatus !== 0) throw editorFailed(editor, exitStatus, text === before ? undefined : file)
  if (text === before) return cli.io.out('Nothing was changed.\n')
  const { replaceDeclared } = await import('../../operations/cluster/replace.ts')
  const { importer } = await import('../../features/importers/translate.ts')
  const { planCluster } = await import('../../operations/cluster/plan.ts')
  // If the edit is rejected, the errors point to this file.
  await planOrApply(cli, options, async (operation) => {
    const { problems } = await replaceDeclared(operation, {
      sources: [await readInput(cli, file)],
      cluster,
      edited: true,
      original: documents.find((document) => document.kind === 'Cluster'),
      importer: importer(),
    })
    const planned = await planCluster(operation, cluster)
    return { ...planned, problems: [...problems, ...planned.problems] }
  })
  await rm(folder, { recursive: true })
}

const editorFailed = (editor: string, exitStatus: number, kept: string | undefined) =>
  new HoldfastError(
    'editor-failed',
    `The editor "${editor}" exited with code ${exitStatus}; nothing was changed`,
    {
      remedy: kept
        ? `Your edits are saved in ${kept}. Load them with \`holdfast replace -f ${kept}\`.`
        : 'Set EDITOR to an installed editor, such as EDITOR=nano.',
    },
  )

export function registerReplace(program: CliCommand, cli: Cli): void {
  program
    .subcommand(
      'replace',
      'Replace a spec from a file, and show what would change.',
      `
Groups that the file does not mention are left unchanged. A cluster on existing hosts need not be
known to this workstation: its spec is fetched from the hosts in the file.

Examples:
  holdfast get cluster try -o yaml > try.yaml
  holdfast replace -f try.yaml`,
    )
    .addOption(fileOption('a Cluster, InstanceGroups or both').makeOptionMandatory())
    .addOption(ignoreOption())
    .withOutput()
    .withHostKeys()
    .option('--force', "accept a file that reverts another operator's changes")
    .run(async (options: CommonOptions & FileOptions & { force?: boolean }) => {
      await cli.becomeRootFor(cli.givenName(undefined, options), options)
      const sources = await readSources(cli, options.filename ?? [])
      const { replaceDeclared } = await import('../../operations/cluster/replace.ts')
      const { importer } = await import('../../features/importers/translate.ts')
      const { planCluster } = await import('../../operations/cluster/plan.ts')
      await planOrApply(cli, options, async (operation) => {
        const { cluster, problems } = await replaceDeclared(operation, {
          sources,
          force: options.force,
          importer: importer({ ignore: options.ignore, name: options.name }),
          cluster: cli.givenName(undefined, options),
        })
        const planned = await planCluster(operation, cluster)
        return { ...planned, problems: [...problems, ...planned.problems] }
      })
    })
}
