import { existsSync } from 'node:fs'
import { chown, mkdtemp, readFile, rm } from 'node:fs/promises'
import { hostname, tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { outputFailed, writeOutputFiles } from '../../base/system/output-files.ts'
import type { importer } from '../../features/importers/translate.ts'
import type { replaceDeclared } from '../../operations/cluster/replace.ts'
import type { ClusterSpec, InstanceGroupSpec } from '../../spec/types.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { pickGroups } from '../groups.ts'
import { type FileOptions, fileOption, ignoreOption } from '../options.ts'
import { storedSpecText } from '../print.ts'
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
  const before = await storedSpecText(cli, options, documents)
  const file = await writeDraft(cli, `${cluster}.yaml`, before)
  const discard = (): Promise<void> => rm(dirname(file), { recursive: true, force: true })
  const editor = cli.io.env['VISUAL'] || cli.io.env['EDITOR'] || 'vi'
  const exitStatus = await cli.io.attach(['sh', '-c', `${editor} "$1"`, 'edit', file])
  if ((await readFile(file, 'utf8').catch(() => undefined)) === before) {
    await discard()
    if (exitStatus !== 0)
      throw editorFailed(editor, exitStatus, 'Set EDITOR to an installed editor, such as EDITOR=nano.')
    return cli.io.out('Nothing was changed.\n')
  }
  try {
    if (exitStatus !== 0) throw editorFailed(editor, exitStatus)
    const sources = [await readInput(cli, file)]
    await replaceAndPlan(cli, options, { sources, cluster, edited: documents }, { onStored: discard })
  } catch (error) {
    throw existsSync(file) ? withKeptFile(error, file) : error
  }
}

/** It belongs to the caller, who may need it after a refused edit. */
async function writeDraft({ io }: Cli, name: string, content: string): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-edit-')).catch((error: unknown) => {
    throw outputFailed(tmpdir(), error)
  })
  const path = join(folder, name)
  await writeOutputFiles([{ path, content, isPrivate: true }], io.caller)
  if (io.caller) await chown(folder, io.caller.uid, io.caller.gid)
  return path
}

const editorFailed = (editor: string, exitStatus: number, remedy?: string): HoldfastError =>
  new HoldfastError(
    'editor-failed',
    `The editor "${editor}" exited with code ${exitStatus}; nothing was changed`,
    { remedy },
  )

/** Whatever went wrong, the error says where the user's work is. */
function withKeptFile(error: unknown, file: string): HoldfastError {
  const known =
    error instanceof HoldfastError
      ? error
      : new HoldfastError('unexpected', messageOf(error), { cause: error })
  const load = known.code === 'declaration-conflict' ? '' : ` Load them with \`holdfast replace -f ${file}\`.`
  return Object.assign(known, {
    remedy: `${known.remedy ?? ''} Your edits are saved in ${file}.${load}`.trim(),
  })
}

export function registerReplace(program: CliCommand, cli: Cli): void {
  program
    .subcommand(
      'replace',
      'Replace a spec from a file, and show what would change.',
      `
Groups that the file does not mention are left unchanged. An edited export is refused if someone
else has changed the same documents since. A cluster on existing hosts need not be known to this
workstation: its spec is fetched from the hosts in the file.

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
      const origin = cli.hasReadPipe
        ? undefined
        : [hostname(), ...sources.map(({ file }) => resolve(cli.io.cwd, file))].join('\n')
      const replacement = {
        sources,
        origin,
        force: options.force,
        cluster: cli.givenName(undefined, options),
      }
      await replaceAndPlan(cli, options, replacement, {
        imported: { ignore: options.ignore, name: options.name },
      })
    })
}

async function replaceAndPlan(
  cli: Cli,
  options: CommonOptions,
  replacement: Omit<Parameters<typeof replaceDeclared>[1], 'importer'>,
  { imported, onStored }: { imported?: Parameters<typeof importer>[0]; onStored?: () => Promise<void> },
): Promise<void> {
  const { replaceDeclared } = await import('../../operations/cluster/replace.ts')
  const { importer } = await import('../../features/importers/translate.ts')
  const { planCluster } = await import('../../operations/cluster/plan.ts')
  await planOrApply(cli, options, async (operation) => {
    const { cluster, problems } = await replaceDeclared(operation, {
      ...replacement,
      importer: importer(imported),
    })
    await onStored?.()
    const planned = await planCluster(operation, cluster)
    return { ...planned, problems: [...problems, ...planned.problems], isStored: true }
  })
}
