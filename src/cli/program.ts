import { Command } from 'commander'
import { version } from '../base/version.ts'
import { registerAdopt } from './commands/adopt.ts'
import { registerAssets } from './commands/assets.ts'
import { registerAws } from './commands/aws.ts'
import { registerCerts } from './commands/certs.ts'
import { registerScale } from './commands/change.ts'
import { registerCompletion } from './commands/completion.ts'
import { registerComponent } from './commands/component.ts'
import { registerConvert } from './commands/convert.ts'
import { registerCreate } from './commands/create.ts'
import { registerDelete } from './commands/delete.ts'
import { registerDemo } from './commands/demo.ts'
import { registerDrill } from './commands/drill.ts'
import { registerEdit } from './commands/edit.ts'
import { registerEtcd } from './commands/etcd.ts'
import { registerEvents } from './commands/events.ts'
import { registerExport } from './commands/export.ts'
import { registerFleet } from './commands/fleet.ts'
import { registerGet } from './commands/get.ts'
import { registerHelp } from './commands/help.ts'
import { registerHost } from './commands/host.ts'
import { registerImport } from './commands/import.ts'
import { registerKubectl } from './commands/kubectl.ts'
import { registerLoad } from './commands/load.ts'
import { registerLogs } from './commands/logs.ts'
import { registerRecover } from './commands/recover.ts'
import { registerReplace } from './commands/replace.ts'
import { registerRestore } from './commands/restore.ts'
import { registerRollingUpdate } from './commands/rolling-update.ts'
import { registerShell } from './commands/shell.ts'
import { registerSupportBundle } from './commands/support-bundle.ts'
import { registerUi } from './commands/ui.ts'
import { registerUp } from './commands/up.ts'
import { registerUpdate } from './commands/update.ts'
import { registerUpgrade } from './commands/upgrade.ts'
import { registerValidate } from './commands/validate.ts'
import { registerVersion } from './commands/version.ts'
import type { Cli } from './context.ts'
import { withCommonOptions } from './options.ts'

const examples = `
Examples:
  holdfast demo                          Create a cluster and see how it heals
  holdfast up --masters 3 --workers 2    Create a highly available cluster
  holdfast kubectl get nodes             Use it
  holdfast delete cluster holdfast --yes Delete it with its data`

/** All commands, in the order in which the help lists them. They load their code when they run. */
export function buildProgram(cli: Cli): Command {
  const program = new Command('holdfast')
    .description('Creates, runs and heals highly available Kubernetes clusters.')
    .version(`holdfast ${version}`, '-V, --version', 'show the version of Holdfast')
    .helpOption('-h, --help', 'show this help')
    // Used by subcommands. The top-level `help` accepts several words.
    .helpCommand('help [command]', 'Show what a command does.')
    .helpCommand(false)
    .addHelpText('after', examples)
    .enablePositionalOptions()
    .exitOverride()
    .configureHelp({ showGlobalOptions: false })
    .configureOutput({
      writeOut: (text) => cli.io.out(text),
      // Commander's messages are shown once, formatted like every other error.
      writeErr: (text) => cli.io.err(text),
      outputError: () => {},
      getOutHelpWidth: () => cli.io.columns,
      getErrHelpWidth: () => cli.io.columns,
    })
  withCommonOptions(program)
  for (const register of [
    registerDemo,
    registerUp,
    registerCreate,
    registerUpdate,
    registerRollingUpdate,
    registerUpgrade,
    registerScale,
    registerGet,
    registerEdit,
    registerReplace,
    registerValidate,
    registerExport,
    registerKubectl,
    registerLoad,
    registerUi,
    registerEvents,
    registerLogs,
    registerSupportBundle,
    registerShell,
    registerComponent,
    registerDrill,
    registerEtcd,
    registerCerts,
    registerRecover,
    registerRestore,
    registerImport,
    registerAdopt,
    registerConvert,
    registerHost,
    registerDelete,
    // It adds to the commands above.
    registerFleet,
    registerAssets,
    registerAws,
    registerCompletion,
    registerVersion,
    registerHelp,
  ]) {
    register(program, cli)
  }
  return program
}
