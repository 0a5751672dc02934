import { type Command, Help } from 'commander'
import { version } from '../base/version.ts'
import { CliCommand } from './command.ts'
import { registerCompletion, registerHelp, registerVersion } from './commands/about.ts'
import { registerAssets } from './commands/assets.ts'
import { registerAws } from './commands/aws.ts'
import { registerBackup } from './commands/backup.ts'
import { registerCerts } from './commands/certs.ts'
import { registerScale } from './commands/change.ts'
import { registerComponent } from './commands/component.ts'
import { registerCreate } from './commands/create.ts'
import { registerDelete } from './commands/delete.ts'
import { registerDemo } from './commands/demo.ts'
import { registerDrill } from './commands/drill.ts'
import { registerEdit, registerReplace } from './commands/edit.ts'
import { registerEtcd } from './commands/etcd.ts'
import { registerEvents } from './commands/events.ts'
import { registerExport } from './commands/export.ts'
import { registerFleet } from './commands/fleet.ts'
import { registerGet } from './commands/get.ts'
import { registerHost } from './commands/host.ts'
import { registerImport } from './commands/import.ts'
import { registerInspect } from './commands/inspect.ts'
import { registerKubectl } from './commands/kubectl.ts'
import { registerLoad } from './commands/load.ts'
import { registerLogs, registerShell } from './commands/machine.ts'
import { registerNotifications } from './commands/notifications.ts'
import { registerRecover } from './commands/recover.ts'
import { registerRecycleBin } from './commands/recycle-bin.ts'
import { registerRestore } from './commands/restore.ts'
import { registerRollingUpdate } from './commands/rolling-update.ts'
import { registerSupportBundle } from './commands/support-bundle.ts'
import { registerUi } from './commands/ui.ts'
import { registerUp } from './commands/up.ts'
import { registerUpdate } from './commands/update.ts'
import { registerUpgrade } from './commands/upgrade.ts'
import { registerValidate } from './commands/validate.ts'
import type { Cli } from './context.ts'
import { resolveCommand } from './resolve-command.ts'

/** All commands under their headings, in the order of the help. They load their code when they run. */
const commands: Record<string, ((program: CliCommand, cli: Cli) => void)[]> = {
  'Get started:': [registerDemo, registerInspect, registerHost, registerUp, registerKubectl],
  'Create and change clusters:': [
    registerCreate,
    registerImport,
    registerEdit,
    registerReplace,
    registerUpdate,
    registerScale,
    registerUpgrade,
    registerRollingUpdate,
    registerDelete,
  ],
  'Inspect and troubleshoot:': [
    registerGet,
    registerValidate,
    registerUi,
    registerEvents,
    registerLogs,
    registerShell,
    registerComponent,
    registerDrill,
    registerSupportBundle,
  ],
  'Protect and recover:': [
    registerBackup,
    registerRecycleBin,
    registerEtcd,
    registerRecover,
    registerRestore,
    registerCerts,
    registerNotifications,
  ],
  'Fleets and AWS:': [registerFleet, registerAws],
  'Other commands:': [
    registerExport,
    registerLoad,
    registerAssets,
    registerCompletion,
    registerVersion,
    registerHelp,
  ],
}

const atOnce = 'It acts immediately, without --yes.'
const onLocal = 'On a local cluster it acts immediately, without --yes. On others it asks first.'

/** The commands that change a cluster without `--yes`, and what their help says about that. */
export const actingWithoutYes: Record<string, string> = {
  demo: atOnce,
  up: atOnce,
  'load image': atOnce,
  'component stop': atOnce,
  'component start': atOnce,
  'component restart': atOnce,
  'drill run': onLocal,
  'drill kill-master': onLocal,
  'drill stop': atOnce,
  'backup create': atOnce,
  'etcd defrag': atOnce,
  'etcd move-leader': atOnce,
  'certs renew': atOnce,
  'certs revoke-kubeconfigs': atOnce,
  'host sync': atOnce,
  'fleet up': atOnce,
  'fleet apply': atOnce,
  'fleet drain': atOnce,
  'fleet undrain': atOnce,
}

const restoring = ['backup restore', 'recover', 'etcd restore', 'restore']
const whichRestore = `
Choose the command by what happened:
  A namespace or object was deleted or overwritten   holdfast backup restore
  etcd has lost quorum, or its data is damaged       holdfast recover
  The cluster runs, but all of it must go back       holdfast etcd restore
  The whole cluster is lost                          holdfast restore`

const examples = `
Choose a cluster with --cluster NAME, or as an argument where a command shows [NAME].
If you have only one cluster, you can usually omit it.

Examples:
  holdfast demo                            Create a cluster and see how it heals
  holdfast host diagnose ubuntu@10.0.0.1   Find out why a kubeadm cluster is down
  holdfast host adopt ubuntu@10.0.0.1      Manage a cluster that you already have
  holdfast up try --masters 3 --workers 2  Create a highly available cluster
  holdfast kubectl get nodes               Use it
  holdfast delete cluster try --yes        Delete it
  holdfast help create cluster             Learn about a command`

/** Nearly every command has options, so lists of commands do not mention them. */
const subcommandTerm = (command: Command): string =>
  new Help().subcommandTerm(command).replace(' [options]', '')

export function buildProgram(cli: Cli): Command {
  const program = new CliCommand(cli, 'holdfast')
    .description('Creates, runs and heals highly available Kubernetes clusters.')
    .version(`holdfast ${version}`, '-V, --version', 'show the Holdfast version')
    .helpOption('-h, --help', 'show this help')
    // Used by subcommands. The top-level `help` accepts several words.
    .helpCommand('help [command]', 'Show help for a command.')
    .helpCommand(false)
    .addHelpText('after', examples)
    .enablePositionalOptions()
    .exitOverride()
    .configureHelp({ showGlobalOptions: false, subcommandTerm })
    .configureOutput({
      writeOut: (text) => cli.io.out(text),
      // Commander's messages are shown once, formatted like every other error.
      writeErr: (text) => cli.io.err(text),
      outputError: () => {},
      getOutHelpWidth: () => cli.io.columns,
      getErrHelpWidth: () => cli.io.columns,
    })
    .withCluster()
  for (const [heading, registers] of Object.entries(commands)) {
    program.commandsGroup(heading)
    for (const register of registers) register(program, cli)
  }
  const find = (words: string) => resolveCommand(program, words.split(' ')).command as CliCommand
  for (const [words, note] of Object.entries(actingWithoutYes)) {
    const command = find(words)
    command.summary(command.description()).description(`${command.description()} ${note}`)
  }
  for (const words of restoring) find(words).addHelpText('after', whichRestore)
  return program
}
