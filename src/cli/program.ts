import { Command } from 'commander'
import { version } from '../common/version.ts'
import type { Cli } from './context.ts'
import { withCommonOptions } from './options.ts'
import { registerAdopt } from './verbs/adopt.ts'
import { registerAssets } from './verbs/assets.ts'
import { registerAws } from './verbs/aws.ts'
import { registerCerts } from './verbs/certs.ts'
import { registerScale } from './verbs/change.ts'
import { registerCompletion } from './verbs/completion.ts'
import { registerComponent } from './verbs/component.ts'
import { registerConvert } from './verbs/convert.ts'
import { registerCreate } from './verbs/create.ts'
import { registerDelete } from './verbs/delete.ts'
import { registerDemo } from './verbs/demo.ts'
import { registerDrill } from './verbs/drill.ts'
import { registerEdit } from './verbs/edit.ts'
import { registerEtcd } from './verbs/etcd.ts'
import { registerEvents } from './verbs/events.ts'
import { registerExport } from './verbs/export.ts'
import { registerFleet } from './verbs/fleet.ts'
import { registerGet } from './verbs/get.ts'
import { registerHelp } from './verbs/help.ts'
import { registerHost } from './verbs/host.ts'
import { registerImport } from './verbs/import.ts'
import { registerKubectl } from './verbs/kubectl.ts'
import { registerLoad } from './verbs/load.ts'
import { registerLogs } from './verbs/logs.ts'
import { registerRecover } from './verbs/recover.ts'
import { registerReplace } from './verbs/replace.ts'
import { registerRestore } from './verbs/restore.ts'
import { registerRollingUpdate } from './verbs/rolling-update.ts'
import { registerShell } from './verbs/shell.ts'
import { registerSupportBundle } from './verbs/support-bundle.ts'
import { registerUi } from './verbs/ui.ts'
import { registerUp } from './verbs/up.ts'
import { registerUpdate } from './verbs/update.ts'
import { registerUpgrade } from './verbs/upgrade.ts'
import { registerValidate } from './verbs/validate.ts'
import { registerVersion } from './verbs/version.ts'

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
