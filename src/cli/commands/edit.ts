import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Command } from 'commander'
import { HoldfastError } from '../../base/errors.ts'
import type { ClusterSpec, InstanceGroupSpec } from '../../spec/types.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { pickGroups } from '../groups.ts'
import { optionsOf, withCommonOptions } from '../options.ts'
import { specText } from '../print.ts'
import { readInput } from '../read-input.ts'
import { showPlan } from '../show-plan.ts'

export function registerEdit(program: Command, cli: Cli): void {
  const edit = program
    .command('edit')
    .description('Edit a declaration in your editor, and show what would change.')
    .addHelpText('after', '\nExamples:\n  holdfast edit cluster try\n  holdfast edit ig nodes --name try')
  const cluster = edit
    .command('cluster [NAME]')
    .description('Edit a cluster and its instance groups.')
    .addHelpText('after', '\nExamples:\n  holdfast edit cluster try')
  withCommonOptions(cluster).action(async (argument: string | undefined, _: unknown, self: Command) => {
    const options = optionsOf<CommonOptions>(self)
    const name = await cli.clusterName(argument, options)
    const { readDeclared } = await import('../../state/declared.ts')
    const { declaration } = await readDeclared(await cli.store(options), name)
    await editAndReplace(cli, options, name, [declaration.cluster, ...declaration.groups])
  })
  const group = edit
    .command('instancegroup <GROUP>')
    .alias('ig')
    .description('Edit one instance group.')
    .addHelpText('after', '\nExamples:\n  holdfast edit ig nodes --name try')
  withCommonOptions(group).action(async (wanted: string, _: unknown, self: Command) => {
    const options = optionsOf<CommonOptions>(self)
    const name = await cli.clusterName(undefined, options)
    const { listGroups } = await import('../../operations/cluster/lists.ts')
    const groups = await listGroups(await cli.store(options), name)
    await editAndReplace(cli, options, name, pickGroups(name, groups, [wanted]))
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
  // Keep an edited text whatever happens, so that the user's work is not lost.
  if (text === before) await rm(folder, { recursive: true })
  if (exitStatus !== 0) throw editorFailed(editor, exitStatus, text === before ? undefined : file)
  if (text === before) return cli.io.out('Nothing was changed.\n')
  const { replaceDeclared } = await import('../../operations/cluster/replace.ts')
  const { importer } = await import('../../features/importers/translate.ts')
  const { planCluster } = await import('../../operations/cluster/plan.ts')
  // If the text is rejected, the problems name its file.
  const plan = await cli.operate(options, async (operation) => {
    await replaceDeclared(operation, {
      sources: [await readInput(cli, file)],
      cluster,
      edited: true,
      importer: importer(),
    })
    return planCluster(operation, cluster)
  })
  await rm(folder, { recursive: true })
  showPlan(cli, plan, options, 'planned')
}

const editorFailed = (editor: string, exitStatus: number, kept: string | undefined) =>
  new HoldfastError(
    'editor-failed',
    `The editor "${editor}" ended with exit code ${exitStatus}; nothing was changed`,
    {
      remedy: kept
        ? `Your text is in ${kept}. Use it with \`holdfast replace -f ${kept}\`.`
        : 'Set EDITOR to an editor that works here, such as EDITOR=nano.',
    },
  )
